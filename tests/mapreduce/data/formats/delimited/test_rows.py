"""Reading and writing CSV and TSV rows."""

import codecs
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mapreduce.data import formats
from mapreduce.data.formats.separators import NAMES
from mapreduce.errors import BadRecord, JobError
from tests.mapreduce.data.formats.reads import decoded, encoded, read

anything = st.text(alphabet='ab é€😀"\\Nt\t,;\n\r\x0b\u2028', max_size=6)


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize(
    "name",
    ["csv", "tsv", "csv:delimiter=tab", "csv:compress=xz", "csv:keys=no", "csv:escapes=yes"],
)
@given(st.lists(st.tuples(anything, st.tuples(anything, anything))))
def test_string_pairs_round_trip_through_csv_and_tsv(
    name: str, pairs: list[tuple[str, tuple[str, str]]]
) -> None:
    rows = [(key, list(value)) for key, value in pairs]
    found = decoded(name, encoded(name, pairs))
    if "keys=no" in name:
        assert [row for _, row in found] == [row for _, row in rows]
    else:
        assert found == rows


@pytest.mark.slow
@pytest.mark.parametrize("name", ["csv", "tsv", "csv:escapes=yes"])
@given(st.lists(anything))
def test_single_column_of_arbitrary_strings_round_trips(name: str, column: list[str]) -> None:
    content = encoded(f"{name}:keys=no", [(0, value) for value in column])
    assert [row for _, row in decoded(f"{name}:keys=no", content)] == [[value] for value in column]


@pytest.mark.slow
@pytest.mark.parametrize("name", ["csv", "tsv"])
@given(st.lists(st.tuples(st.tuples(anything, anything), anything)))
def test_tuple_keys_round_trip_with_key_fields(name: str, pairs: list[Any]) -> None:
    assert decoded(f"{name}:key_fields=2", encoded(f"{name}:key_fields=2", pairs)) == pairs


def test_key_fields_option_spreads_tuple_keys_and_checks_their_length() -> None:
    pairs = [(("a", 1), 2.5), (("b", None), (3, 4))]
    assert encoded("csv:key_fields=2:header=w,n,x,y", pairs[1:]) == b"w,n,x,y\nb,,3,4\n"
    assert encoded("tsv:key_fields=2", pairs) == b"a\t1\t2.5\nb\t\\N\t3\t4\n"
    for wrong in ["ab", ("a",), ("a", "b", "c")]:
        with pytest.raises(BadRecord, match="is not a tuple of 2, as key_fields=2 requires"):
            encoded("csv:key_fields=2", [(wrong, 1)])
    with pytest.raises(BadRecord, match="at least 3 fields"):
        read("csv:pairs=yes:key_fields=2", b"a,b\n")


@pytest.mark.parametrize("name", ["csv", "csv:multiline=no", "csv:quotes=no", "tsv", "text"])
def test_lone_carriage_return_does_not_end_a_line(name: str) -> None:
    tab = b"\t" if name == "tsv" else b","
    content = b"a\rb,c\r\n\rd,\r.\ne,f\n".replace(b",", tab)
    rows = [(0, ["a\rb", "c"]), (7, ["\rd", "\r."]), (13, ["e", "f"])]
    lines = [(at, ",".join(row)) for at, row in rows]
    for size in range(1, len(content) + 1):
        found = read(name, content, block_sizes=[size])
        assert found == (lines if name == "text" else rows)


def test_carriage_return_is_preserved_in_quoted_and_unquoted_fields() -> None:
    assert read("csv", b'"a\rb",c\rd\n"\r\n",e\n') == [(0, ["a\rb", "c\rd"]), (10, ["\r\n", "e"])]


MAC = b'name,n\r"a\rb",1\rc,2\r'


def test_ends_option_makes_carriage_return_the_line_ending() -> None:
    wanted = [(7, {"name": "a\nb", "n": "1"}), (15, {"name": "c", "n": "2"})]
    assert read("csv:header=yes:ends=cr", MAC, block_sizes=[3]) == wanted
    assert read("jsonlines:ends=cr", b'1\r{"a":\t2}\r', [3]) == [(0, 1), (2, {"a": 2})]
    content = "č\t1\rb\t2"  # In UTF-16, the first character contains the byte 0D (CR).
    for encoding in ("utf-8", "utf-16"):
        found = read("pairs:ends=cr", content.encode(encoding), [4])
        assert found == [("č", "1"), ("b", "2")]


@pytest.mark.parametrize("name", ["csv", "tsv"])
def test_headerless_file_with_cr_line_endings_needs_the_ends_option(name: str) -> None:
    with pytest.raises(BadRecord, match=r"the lines of 'file' end with CR alone.*ends=cr"):
        read(name, MAC)
    with pytest.raises(BadRecord, match=r"Extra data .*ends=cr"):
        read("jsonlines", b"1\r2\r")
    with pytest.raises(BadRecord, match=r"end with CR alone.*ends=cr"):
        read("pairs", b"a\t1\rb\t2\r")
    assert read("pairs", b"a\t1\r2") == [("a", "1\r2")]
    assert read("pairs", b"a\t1\nb\t1\r2\t", [4]) == [("a", "1"), ("b", "1\r2\t")]
    assert read("csv", b'"a\rb",1') == [(0, ["a\rb", "1"])]


@pytest.mark.parametrize("row", [rb'1,"say \"hi\""', rb'1,"5\", wide"', rb'1,"5\""'])
def test_error_for_backslash_escaped_quotes_suggests_the_escapes_option(row: bytes) -> None:
    with pytest.raises(BadRecord, match="with escapes=yes"):
        read("csv:header=yes", b"id,text\n" + row)
    assert len(read("csv:header=yes:escapes=yes", b"id,text\n" + row)) == 1


def test_quotes_may_be_escaped_by_backslashes_as_spark_does() -> None:
    content = rb"""\\server\x,"say \"hi\", he said","\\"
"",5" wide,"two \"
lines\\"
"""
    rows = [["\\\\server\\x", 'say "hi", he said', "\\"], ["", '5" wide', 'two "\nlines\\']]
    for size in (1, 7, 1000):
        found = read("csv:escapes=yes", content, block_sizes=[size])
        assert [row for _, row in found] == rows
    pairs = [(row[0], row[1:]) for row in rows]
    assert encoded("csv:escapes=yes", pairs[:1]) == content.splitlines(True)[0].replace(
        b'"\\\\"', b"\\"
    )


def test_trim_option_strips_spaces_around_fields() -> None:
    content = b'name , n\n a, "1, 2"\nb , 3\n'
    wanted = [(9, {"name": "a", "n": "1, 2"}), (20, {"name": "b", "n": "3"})]
    assert read("csv:header=yes:trim=yes", content) == wanted
    assert read("tsv:trim=yes:escapes=yes", b" a \t\\N\n") == [(0, ["a", None])]


def test_header_line_number_skips_title_lines() -> None:
    content = b'Sales "Q1\n\nname;n\na;1\n'
    name = "csv:header=3:delimiter=semicolon"
    assert read(name, content, block_sizes=[5]) == [(18, {"name": "a", "n": "1"})]
    assert read("tsv:header=2", b"x\r\na\tb\r\n1\t2") == [(8, {"a": "1", "b": "2"})]
    assert not formats.reading("tsv:header=2").splittable
    assert read("tsv:header=5", b"a\n") == []
    with pytest.raises(BadRecord, match=r"its line 2 is blank; .*header=3"):
        read("csv:header=2", content)


@pytest.mark.parametrize("name", ["csv", "tsv"])
@pytest.mark.parametrize("separator", ["comma", "semicolon", "tab", "pipe"])
def test_nondefault_delimiter_in_a_header_is_detected_or_reported(
    name: str, separator: str
) -> None:
    content = b"\xef\xbb\xbfa;b\n1;2\n3;4\n".replace(b";", NAMES[separator].encode())
    own = {"csv": "comma", "tsv": "tab"}[name]
    if separator == own:
        assert len(read(f"{name}:header=yes", content)) == 2
        return
    if name == "csv":
        assert read("csv:header=yes", content)[0] == (7, {"a": "1", "b": "2"})
    else:
        with pytest.raises(BadRecord, match=f'single name, .*={separator}", or with .*={own}" '):
            read("tsv:header=yes", content)
    one_name = content[3:6].decode()
    assert read(f"csv:header=yes:delimiter={own}", content)[0][1].keys() == {one_name}
    assert read(f"{name}:header=yes", content[:7] + b"x\n") == [(7, {one_name: "x"})]
    assert read(name, content)[0] == (0, [one_name])


def test_semicolon_delimiter_is_detected_despite_decimal_commas() -> None:
    assert read("csv:header=yes", b"a;b\n1,5;2\n") == [(4, {"a": "1,5", "b": "2"})]
    with pytest.raises(BadRecord, match=r"if it is a title, set header"):
        read("csv:header=yes", b"Sales; Q1\n1,2\n")


def test_tsv_header_with_all_names_quoted_is_refused_beside_a_stray_quote() -> None:
    assert read("tsv:header=yes", b'"a"\t"b"\nNA\t"x"\n') == [(8, {"a": "NA", "b": "x"})]
    with pytest.raises(BadRecord, match=r"are in quotes: .*csv:header=yes:delimiter=tab"):
        read("tsv:header=yes", b'"a"\t"b"\n1\t5" nail\n')
    assert read("tsv:header=yes", b'"a"\tb\n1\t2\n') == [(6, {'"a"': "1", "b": "2"})]
    assert read("tsv:header=yes:escapes=yes", b'"a"\n1\n') == [(4, {'"a"': "1"})]


@pytest.mark.parametrize("name", ["csv:header=yes", "tsv:header=yes:escapes=yes"])
def test_line_of_spaces_below_a_header_is_skipped(name: str) -> None:
    content = b"a,b\n1,2\n  \n3,4\n".replace(b",", b"," if "csv" in name else b"\t")
    assert read(name, content) == [(4, {"a": "1", "b": "2"}), (11, {"a": "3", "b": "4"})]
    with pytest.raises(BadRecord, match="names 2 fields, and the row has 1"):
        read(name, content + b"\\N\n")


def test_excel_sep_line_sets_the_delimiter_and_is_not_a_row() -> None:
    content = b"sep=;\r\na;b\r\n1;2\r\n"
    name = "csv:delimiter=semicolon"
    assert read(name, content) == [(7, ["a", "b"]), (12, ["1", "2"])]
    assert read(f"{name}:header=yes", content) == [(12, {"a": "1", "b": "2"})]
    for cut in range(len(content)):
        found = read(f"{name}:header=yes:multiline=no", content, [cut])
        assert found == [(12, {"a": "1", "b": "2"})]
    marked = codecs.BOM_UTF8 + content
    for cut in range(len(marked)):
        found = read(f"{name}:header=yes:multiline=no", marked, [cut])
        assert found == [(15, {"a": "1", "b": "2"})]
    with pytest.raises(
        BadRecord, match=r"its delimiter is ';': read it with .*delimiter=semicolon"
    ):
        read("csv:delimiter=comma", content)
    assert read("csv", content) == read(name, content)


def test_newlines_in_quoted_fields_are_preserved_for_any_block_size() -> None:
    content = 'é,"two\r\nlines, ""q"""\r\n\r\nb,"\n\n"\r\nlast,'.encode()
    rows = [(0, ["é", 'two\r\nlines, "q"']), (26, ["b", "\n\n"]), (34, ["last", ""])]
    for size in range(1, len(content) + 1):
        assert read("csv", content, block_sizes=[size]) == rows


@pytest.mark.slow
def test_byte_offsets_are_correct_in_a_csv_file_with_many_rows() -> None:
    texts = ["line", "line", "two\nlines"]
    lines = [f'{number},"{texts[number % 3]}"\n' for number in range(10_000)]
    starts = [sum(map(len, lines[:at])) for at in (0, 1, 4096, 9999)]
    found = read("csv", "".join(lines).encode(), block_sizes=[10_000])
    assert len(found) == 10_000
    assert [found[at][0] for at in (0, 1, 4096, 9999)] == starts


def test_only_formats_without_multiline_fields_are_splittable() -> None:
    names = ["csv", "csv:multiline=no", "csv:quotes=no", "tsv"]
    assert [formats.reading(name).splittable for name in names] == [False, True, True, True]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "content", "says"),
    [
        ("csv", 'é,"open\nb,c\n' + "x\n" * 9, "'file', byte 0: unexpected end of data"),
        ("csv", 'a,b\né,c\nd,"e"f\n', "'file', byte 9: ',' expected after '\"'; .*quotes=no"),
        ("csv:multiline=no", 'a,b\nc,"d\ne",f\n', "'file', byte 4: a quote is open at the line's"),
        ("csv:multiline=no", 'a,b\nc,"d', "'file', byte 4: unexpected end of data"),
        ("csv", "a\n" + "x" * 200_000, "'file', byte 2: field larger than .*csv.field_size_limit"),
        (
            "csv:header=yes",
            "é,b\n1,2\n3\n",
            r"byte 9: the header names 2 .* has 1: \['3",
        ),
        (
            "tsv:header=yes",
            "a\tb\n1\t2\t3\n",
            "byte 4: the header names 2 .* has 3",
        ),
        ("tsv:header=1", "\na\tb\n1\t2\n", "has no header: its first line is blank"),
        ("csv:pairs=yes", "a,b\nc\n", r"byte 4: with pairs=yes a row has at least two .*\['c'\]"),
    ],
)
def test_malformed_rows_are_refused_with_their_position(name: str, content: str, says: str) -> None:
    for block_sizes in [[1 << 20], [3]]:
        with pytest.raises(BadRecord, match=says):
            read(name, content.encode(), block_sizes=block_sizes)


@pytest.mark.parametrize("name", ["csv", "csv:multiline=no", "tsv"])
@pytest.mark.parametrize("block_size", [3, 1 << 20])
def test_invalid_utf8_in_a_row_is_refused_with_its_position(name: str, block_size: int) -> None:
    content = "é\n€\n".encode() + b"ab\xff\n"
    with pytest.raises(BadRecord, match=r"'file', byte 9: not UTF-8 \(ff"):
        read(name, content, block_sizes=[block_size])
    assert read(name + ":errors=replace", content)[-1] == (7, ["ab\ufffd"])


def test_byte_order_mark_is_not_part_of_the_first_field() -> None:
    content = '\ufeff"a",b\nc,d\n'.encode()
    assert read("csv", content) == [(0, ["a", "b"]), (9, ["c", "d"])]
    assert read("csv:header=yes", content) == [(9, {"a": "c", "b": "d"})]
    assert read("tsv", "\ufeffa\tb".encode()) == [(0, ["a", "b"])]


def test_pairs_option_uses_the_first_field_as_the_key() -> None:
    assert read("csv:pairs=yes", b"a,1\nb,1,2\n") == [("a", "1"), ("b", ["1", "2"])]
    assert read("tsv:pairs=yes:header=yes", b"k\tv\na\t1\n") == [("a", "1")]


def test_tsv_decodes_postgresql_escapes() -> None:
    content = rb"a\bb\ff\vv\t\\b" + b"\t\\N\n"
    assert read("tsv:escapes=yes", content) == [(0, ["a\bb\ff\vv\t\\b", None])]


def test_blank_option_reads_blank_tsv_lines_as_rows() -> None:
    content = b"a\n\nb\n"
    assert read("tsv", content) == [(0, ["a"]), (3, ["b"])]
    assert read("tsv:blank=yes", content, [2]) == [(0, ["a"]), (2, [""]), (3, ["b"])]


def test_blank_tsv_lines_are_padded_only_if_they_are_rows() -> None:
    content = b"a\tb\n1\t2\n\n"
    first = (4, {"a": "1", "b": "2"})
    assert read("tsv:header=yes:pad=yes", content) == [first]
    assert read("tsv:header=yes:pad=yes:blank=yes", content) == [first, (8, {"a": "", "b": ""})]


def test_tsv_escapes_special_characters_and_none() -> None:
    pairs = [("a\tb\\", None), ("\\N", "\r\n"), (1.5, [True, "x"])]
    content = b"a\\tb\\\\\t\\N\n\\\\N\t\\r\\n\n1.5\tTrue\tx\n"
    assert encoded("tsv", pairs) == content
    assert decoded("tsv", content) == [("a\tb\\", None), ("\\N", "\r\n"), ("1.5", ["True", "x"])]
    assert read("tsv", b"C:\\dir\\x\n") == [(0, ["C:\\dir\\x"])]
    assert read("tsv:escapes=no", b"C:\\new\n") == [(0, ["C:\\new"])]


def test_csv_output_flattens_values_and_quotes_special_characters() -> None:
    pairs: list[Any] = [("é", 1), ("b", ("x,y", None, 'q"')), ("c", [1.5])]
    assert encoded("csv", pairs) == 'é,1\nb,"x,y",,"q"""\nc,1.5\n'.encode()
    assert encoded("csv:delimiter=;:keys=no", pairs[1:]) == b'x,y;;"q"""\n1.5\n'


def test_header_appears_once_in_a_merged_file() -> None:
    write = formats.writing("csv:header=word,count")
    first, second = write.encoder(), write.encoder(first_part=False)
    content = first.add([("a", 1)]) + first.finish() + second.add([("b", 2)]) + second.finish()
    assert content == b"word,count\na,1\nb,2\n"
    assert list(write.decode([content], "merged.csv")) == [("a", "1"), ("b", "2")]
    assert encoded("csv:header=word,count", []) == b"word,count\n"
    assert decoded("csv:header=word,count", b"word,count\n") == []


@pytest.mark.parametrize(
    ("name", "pair", "says"),
    [
        ("csv", ("a", b"x"), r"the pair \('a', b'x'\) contains bytes.*decode them"),
        ("tsv", (b"a", 1), "contains bytes"),
        ("csv:header=a,b", ("a", (1, 2)), "has 3 fields, but `header=a,b` names 2"),
        ("csv", ("a", "\ud800"), "can't be written as UTF-8"),
    ],
)
def test_pair_that_cannot_be_written_as_a_row_is_refused(name: str, pair: Any, says: str) -> None:
    with pytest.raises(BadRecord, match=says):
        encoded(name, [("ok", 1), pair])


def test_delimiter_of_several_characters_is_refused() -> None:
    with pytest.raises(JobError, match="a delimiter is one character, or comma"):
        formats.reading("csv:delimiter=ab")


def test_column_can_be_named_auto_by_the_header_option_or_a_dict():
    assert encoded("csv:header=auto:keys=no", [(1, "Fiat")]) == b"auto\nFiat\n"
    assert encoded("csv:dicts=yes:keys=no", [(1, {"auto": "Fiat"})]) == b"auto\nFiat\n"


def test_escapes_are_decoded_in_a_quoted_field_after_spaces() -> None:
    name = "csv:escapes=yes:trim=yes"
    assert read(name, rb'1, "C:\\new"') == [(0, ["1", r"C:\new"])]
    assert read(name, rb' "5\" wide", 2') == [(0, ['5" wide', "2"])]


@pytest.mark.parametrize(("kind", "missing"), [("csv", ""), ("tsv", None)])
def test_empty_dict_before_the_first_fields_is_written_as_a_row(kind, missing) -> None:
    name = f"{kind}:dicts=yes:keys=no"
    content = encoded(name, [(None, {}), (None, {"a": 1, "b": 2})])
    rows = [row for _, row in decoded(name, content)]
    assert rows == [{"a": missing, "b": missing}, {"a": "1", "b": "2"}]
