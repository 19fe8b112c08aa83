"""Reading text in common encodings, wherever the file is split."""

import codecs
from collections.abc import Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mapreduce.data import formats
from mapreduce.errors import BadRecord, JobError
from tests.mapreduce.data.formats.reads import read

split_points = st.lists(st.integers(0, 200), max_size=6)
sizes = st.lists(st.integers(1, 20), min_size=1, max_size=3)

LINES = ["Zürich", "", "a\tb", "ende"]


@pytest.mark.max_cases(slow=3)
@pytest.mark.slow
@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"])
@pytest.mark.parametrize("option", ["", ":encoding=latin-1", ":encoding=utf-16"])
@given(split_points, sizes)
def test_bom_determines_the_encoding_and_is_stripped(
    encoding: str, option: str, cuts: Sequence[int], block_sizes: Sequence[int]
) -> None:
    content = ("\ufeff" + "\r\n".join(LINES)).encode(encoding)
    found = read("text" + option, content, cuts, block_sizes)
    assert [line for _, line in found] == LINES
    assert found[0][0] == 0


@pytest.mark.slow
@given(
    st.text(alphabet="\u0a0a上\u010a字😀 \n", max_size=30),
    st.sampled_from(["utf-16-le", "utf-16-be", "utf-32-le"]),
    split_points,
    sizes,
)
def test_newline_byte_inside_a_utf16_character_does_not_end_a_line(
    text: str, encoding: str, cuts: Sequence[int], block_sizes: Sequence[int]
) -> None:
    wanted = text.removesuffix("\n").split("\n") if text else []
    for name, mark in ("text", "\ufeff"), (f"text:encoding={encoding}", ""):
        found = read(name, (mark + text).encode(encoding), cuts, block_sizes)
        assert [line for _, line in found] == wanted


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("encoding", "alphabet"),
    [
        ("latin-1", "éÿ\x85 a\r\n"),
        ("cp1252", "é€ a\r\n"),
        ("shift-jis", "表ソｱ a\r\n"),
        ("gb18030", "中😀é a\r\n"),
        ("big5", "功許 a\n"),
        ("euc-jp", "表ソ a\n"),
    ],
)
@given(st.data())
def test_legacy_encodings_are_splittable_and_keep_file_offsets(
    encoding: str, alphabet: str, data: st.DataObject
) -> None:
    content = data.draw(st.text(alphabet=alphabet, max_size=30)).encode(encoding)
    assert formats.reading(f"text:encoding={encoding}").splittable
    wanted, position = [], 0
    for line in content.split(b"\n"):
        if position < len(content):
            end = position + len(line) < len(content)
            wanted.append((position, (line.removesuffix(b"\r") if end else line).decode(encoding)))
        position += len(line) + 1
    cuts, block_sizes = data.draw(split_points), data.draw(sizes)
    assert read(f"text:encoding={encoding}", content, cuts, block_sizes) == wanted


@pytest.mark.parametrize("encoding", ["iso2022-jp", "cp500", "utf-7", "hz"])
def test_lines_in_unsplittable_encodings_are_read_exactly_once(encoding: str) -> None:
    lines = ["plain", "表" if "jp" in encoding else "é" if encoding != "hz" else "中", "end"]
    content = "\n".join(lines).encode(encoding)
    assert [line for _, line in read(f"text:encoding={encoding}", content, [3, 9])] == lines


@pytest.mark.parametrize(
    ("name", "text", "wanted"),
    [
        ("pairs", "é\t1\n", ("é", "1")),
        ("csv", "é,b\n1,2\n", (0, ["é", "b"])),
        ("csv:header=yes:pairs=yes", "é,b\n1,2\n", ("1", "2")),
        ("tsv:escapes=yes", "é\t\\N\n", (0, ["é", None])),
        ("jsonlines", '{"é": "ü"}\n', (0, {"é": "ü"})),
        ("text:bytes=yes", "é\n", (0, "é".encode())),
        ("whole", "é\n", ("file", "é\n")),
    ],
)
def test_all_text_formats_accept_an_encoding_and_strip_the_bom(
    name: str, text: str, wanted: object
) -> None:
    assert read(f"{name}:encoding=latin-1", text.encode("latin-1"))[0] == wanted
    assert read(f"{name}:encoding=utf-16", text.encode("utf-16-le"))[0] == wanted
    assert read(name, text.encode("utf-16"))[0] == read(name, text.encode("utf-8-sig"))[0] == wanted


def test_whole_file_is_decoded_unless_it_is_read_as_bytes() -> None:
    content = "\ufeffa\r\n表".encode("utf-16-be")
    assert read("whole", content) == [("file", "a\r\n表")]
    assert read("whole:bytes=yes", content) == [("file", content)]
    assert read("whole", b"") == [("file", "")]


def test_file_with_only_a_bom_has_no_lines() -> None:
    for mark in (codecs.BOM_UTF8, codecs.BOM_UTF16_LE, codecs.BOM_UTF32_BE):
        assert read("text", mark) == read("csv", mark) == read("jsonlines", mark) == []


def test_only_the_first_bom_is_stripped() -> None:
    content = "\ufeff\ufeffa\n\ufeffb".encode()
    assert read("text", content) == [(0, "\ufeffa"), (8, "\ufeffb")]


def test_undecodable_bytes_are_refused_with_their_position() -> None:
    with pytest.raises(BadRecord, match=r"'file', byte 6: not utf-16-le \(.*encoding=latin-1"):
        read("text", "\ufeffab".encode("utf-16-le") + b"c", (), [4])
    with pytest.raises(BadRecord, match=r"'file', byte 3: not shift_jis"):
        read("text:encoding=shift-jis", b"ab\n\xff\n")


def test_invalid_character_does_not_swallow_the_following_newline() -> None:
    found = read("text:encoding=euc-jp:errors=replace", b"a\x8f\nb\n", [3])
    assert found == [(0, "a\ufffd"), (3, "b")]


@pytest.mark.parametrize("name", ["klingon", "rot13", "base64", "undefined", ""])
def test_unknown_encodings_are_refused_when_a_job_is_described(name: str) -> None:
    with pytest.raises(JobError, match=f"there is no encoding '{name}'"):
        formats.reading(f"csv:encoding={name}")
