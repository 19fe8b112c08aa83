"""Options of the text output format, and reading its files back with the pairs format."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mapreduce.data import formats
from mapreduce.errors import BadRecord, JobError
from tests.mapreduce.data.formats.reads import decoded, encoded, read


@pytest.mark.parametrize(
    ("options", "pair", "line"),
    [
        ("separator=comma", ("a", 1), "a,1"),
        ("separator= = ", ("a", 1), "a = 1"),
        ("none=", ("a", None), "a\t"),
        ("none=-", (None, 1), "-\t1"),
        ("none=-:keys=no", ("a", None), "-"),
        ("key_fields=2", (("a", 1), (2, 3)), "a\t1\t(2, 3)"),
        ("key_fields=2:separator=pipe:none=?", (("a", None), None), "a|?|?"),
        ("key_fields=2", (("a", None), None), "a\tNone\tNone"),
        ("separator=comma", (b"a\xff", b"b"), b"a\xff,b"),
        ("separator=comma", (b"a", "b"), "a,b"),
        ("separator=comma:none=-", (b"a", None), "a"),
        ("key_fields=2", (b"a\tb", b"1"), "a\tb\t1"),
    ],
)
def test_text_output_applies_separator_none_and_key_fields_options(
    options: str, pair: Any, line: str | bytes
) -> None:
    wanted = line.encode() if isinstance(line, str) else line
    assert encoded(f"text:{options}", [pair]) == wanted + b"\n"


def test_bytes_key_does_not_affect_how_other_pairs_are_written() -> None:
    pairs = [(b"a", b"1"), ("b", None), (b"c", None), ("d", b"x")]
    assert encoded("text", pairs) == b"a\t1\nb\tNone\nc\nd\tb'x'\n"


@pytest.mark.parametrize(
    ("name", "back"),
    [
        ("text", "pairs"),
        ("text:separator=comma:none=-", "pairs:separator=comma:none=-"),
        ("text:key_fields=2:errors=replace", "pairs:key_fields=2:errors=replace"),
        ("text:keys=no", "text"),
    ],
)
def test_text_output_options_carry_over_to_the_matching_input_format(name: str, back: str) -> None:
    assert formats.reading_back(name) == back


fields = st.none() | st.text(alphabet="ab é\\\"\r\x0b'\u2028", max_size=4)
ends_no_line = fields.filter(lambda field: field is None or not field.endswith("\r"))


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize("separator", ["tab", "comma", "--", "colon"])
@given(st.lists(st.tuples(st.tuples(fields, fields), ends_no_line)))
def test_strings_and_none_round_trip_through_text_output(separator: str, pairs: list[Any]) -> None:
    options = f"separator={separator}:none=(none)"
    name = f"text:{options}:key_fields=2"
    assert decoded(name, encoded(name, pairs)) == pairs
    single = [(key[0], value) for key, value in pairs]
    content = encoded(f"text:{options}", single)
    assert read(f"pairs:{options}", content) == single


def test_a_line_without_all_fields_of_the_key_is_refused() -> None:
    assert read("pairs:key_fields=2", b"a\tb\nc\td\te\tf\n") == [
        (("a", "b"), ""),
        (("c", "d"), "e\tf"),
    ]
    with pytest.raises(BadRecord, match=r"byte 4: the line has 1 of the 2 fields .*: 'c'"):
        read("pairs:key_fields=2", b"a\tb\nc\n")


@pytest.mark.parametrize("name", ["separator=", "separator=\n", "key_fields=0"])
def test_invalid_separator_or_key_fields_is_refused(name: str) -> None:
    with pytest.raises(JobError, match=r"can't separate fields|at least 1 field"):
        formats.writing(f"text:{name}")
    with pytest.raises(JobError, match=r"can't separate fields|at least 1 field"):
        formats.reading(f"pairs:{name}")
