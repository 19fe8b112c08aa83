"""Reading and writing JSON lines, and the errors for invalid lines and values."""

import datetime
import json
from typing import Any

import numpy as np
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from mapreduce.errors import BadRecord
from tests.mapreduce.data.formats.reads import decoded, encoded, read


def test_json_values_are_keyed_by_the_byte_offset_of_their_line() -> None:
    content = '{"é": [1, null]}\r\n\n  \n"x"\n 12345678901234567890123 '.encode()
    wanted = [(0, {"é": [1, None]}), (23, "x"), (27, 12345678901234567890123)]
    assert read("jsonlines", content) == wanted


def test_bom_nan_infinity_and_lone_surrogates_are_accepted() -> None:
    content = '\ufeff1\n[NaN, Infinity]\n"\\ud800"\n1e999\n'.encode()
    assert str(read("jsonlines", content)) == str(
        [(0, 1), (5, [float("nan"), float("inf")]), (21, "\ud800"), (30, float("inf"))]
    )


@pytest.mark.parametrize("block_size", [3, 1 << 20])
@pytest.mark.parametrize(
    ("line", "says"),
    [
        ('{"é": oops}', "byte 6: not a JSON value: Expecting value at byte 13; the line is .*oops"),
        ("1 2", "byte 6: not a JSON value: Extra data at byte 8"),
        ("[" * 100_000, "byte 6: the JSON value is nested deeper"),
        ("1" * 5000, "byte 6: not a JSON value: "),
    ],
)
def test_invalid_json_line_is_refused_with_its_position(
    line: str, says: str, block_size: int
) -> None:
    with pytest.raises(BadRecord, match="'file', " + says) as caught:
        read("jsonlines", f'"é"\n\n{line}\n3\n'.encode(), block_sizes=[block_size])
    assert len(str(caught.value)) < 400


PIECES = st.sampled_from(
    ["{}", "[]", '{"a":[', "]}", "[{", "}]", "1", ",", '"', " ", "\n", "\n", "\r\n"]
)


@pytest.mark.slow
@given(st.lists(PIECES, max_size=9).map("".join))
@example("{}{}\n{}\n[]")
@example("{}{}\n\n")
@example("[]\n[][]")
@example('{"a":[{}\n{}]}\n')
@example('{"}\n{":1}')
def test_each_nonblank_line_must_be_exactly_one_json_value(text: str) -> None:
    lines = [line for line in text.split("\n") if line.strip()]
    try:
        wanted = [json.loads(line) for line in lines]
    except ValueError:
        with pytest.raises(BadRecord):
            read("jsonlines", text.encode())
    else:
        assert [value for _, value in read("jsonlines", text.encode())] == wanted


def test_error_for_a_multiline_value_suggests_the_json_format() -> None:
    for content in (b'[\n{"a": 1}\n]\n', b'[{"a": 1},\n{"a": 2}]\n'):
        with pytest.raises(BadRecord, match=r"in several lines, use the format json"):
            read("jsonlines", content)


def test_invalid_utf8_is_refused_unless_the_errors_option_is_set() -> None:
    content = b'"a"\n"\xff"\n'
    with pytest.raises(BadRecord, match=r"'file', byte 5: not UTF-8 \(ff"):
        read("jsonlines", content, block_sizes=[2])
    assert read("jsonlines:errors=replace", content) == [(0, "a"), (4, "\ufffd")]


def test_pairs_option_reads_two_element_arrays_as_pairs() -> None:
    assert read("jsonlines:pairs=yes", b'["a", 1]\n[[1, 2], null]\n') == [("a", 1), ([1, 2], None)]
    with pytest.raises(BadRecord, match=r"byte 6: with pairs=yes a line is an array .*, not \[1\]"):
        read("jsonlines:pairs=yes", b"[1,2]\n[1]\n")


def test_each_pair_is_written_as_a_json_array_of_key_and_value() -> None:
    pairs: list[Any] = [("é", {"a": [1.5, None, True]}), ((1, "x"), datetime.date(2024, 5, 1))]
    content = '["é",{"a":[1.5,null,true]}]\n[[1,"x"],"2024-05-01"]\n'.encode()
    assert encoded("jsonlines", pairs) == content
    assert decoded("jsonlines", content) == [
        ("é", {"a": [1.5, None, True]}),
        ([1, "x"], "2024-05-01"),
    ]
    assert encoded("jsonlines:keys=no", [("a", 1), ("b", None)]) == b"1\nnull\n"
    assert decoded("jsonlines:keys=no", b"1\nnull\n") == [(0, 1), (2, None)]


@pytest.mark.parametrize(
    ("value", "written"),
    [
        (np.int64(-5), "-5"),
        (np.uint64(2**64 - 1), "18446744073709551615"),
        (np.float64(1.5), "1.5"),
        (np.float32(0.1), "0.1"),
        (np.longdouble(2), "2.0"),
        (np.float64("nan"), "null"),
        (np.float16("inf"), "null"),
        (np.bool_(True), "true"),
        (np.str_("é"), '"é"'),
        (np.datetime64("2024-05-01T12:30:00.000000001"), '"2024-05-01T12:30:00.000000001"'),
        (np.datetime64("nat", "s"), "null"),
        (np.array([[1, 2], [3, 4]]), "[[1,2],[3,4]]"),
        (np.array([0.1, np.nan], np.float32), "[0.1,null]"),
        (np.array(7), "7"),
        ({np.int64(1): [np.int8(2)]}, '{"1":[2]}'),
    ],
)
def test_numpy_values_are_written_as_plain_json_values(value: Any, written: str) -> None:
    assert encoded("jsonlines:keys=no", [(0, value)]).decode() == written + "\n"


def test_subclasses_of_standard_types_are_written_like_their_bases() -> None:
    kinds = [type("Own", (base,), {}) for base in (str, int, float, datetime.date)]
    made = [kinds[0]("é"), kinds[1](5), kinds[2](0.5), kinds[3](2024, 5, 1)]
    assert encoded("jsonlines:keys=no", [(0, made)]) == '["é",5,0.5,"2024-05-01"]\n'.encode()


def test_numpy_keys_are_written_as_plain_json_values() -> None:
    assert encoded("jsonlines", [(np.int64(1), 2), ((np.int64(1), "a"), 2)]) == (
        b'[1,2]\n[[1,"a"],2]\n'
    )


values = st.recursive(
    st.none()
    | st.booleans()
    | st.integers()
    | st.floats(allow_nan=False, allow_infinity=False)
    | st.text(),
    lambda inner: st.lists(inner) | st.dictionaries(st.text(), inner),
    max_leaves=8,
)


@given(st.lists(st.tuples(values, values)))
@pytest.mark.slow
def test_json_compatible_pairs_round_trip(pairs: list[Any]) -> None:
    assert decoded("jsonlines", encoded("jsonlines", pairs)) == pairs


@pytest.mark.parametrize(
    "bad",
    [
        np.complex64(1),
        np.timedelta64(5, "ns"),
        {True: 1},
        {None: 1},
        object(),
        {(1, 2): 3},
        "\ud800",
        1j,
    ],
)
def test_error_names_the_pair_that_cannot_be_written_as_json(bad: Any) -> None:
    with pytest.raises(BadRecord, match=r"the pair \('bad', .* can't be written as JSON: .*pickle"):
        encoded("jsonlines", [("a", 1), ("bad", bad)])


def test_missing_values_of_pandas_and_numpy_are_written_as_null() -> None:
    pandas = pytest.importorskip("pandas")
    assert encoded("jsonlines", [("at", pandas.NaT)]) == b'["at",null]\n'
    masked = np.ma.array([1, 2], mask=[False, True])
    assert encoded("jsonlines", [(pandas.NA, masked)]) == b"[null,[1,null]]\n"
