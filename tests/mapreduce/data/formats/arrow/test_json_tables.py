"""JSON lines read as Arrow tables give the values that `map` receives, or are refused."""

import itertools
import json
from typing import Any

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from mapreduce.data.formats.arrow import json_tables
from mapreduce.errors import BadRecord
from tests.mapreduce.data.formats.reads import read, tables

NAMES = st.sampled_from(["a", "b", "é", "", "a\0", "\ud800"])
NUMBERS = st.sampled_from([0, -1, 0.5, -0.0, 1e300, 2**53, 2**53 + 1, 2**63 - 1, 2**63, 2**64])
TEXTS = st.text(max_size=3) | st.sampled_from(["\ud800", "2024-05-01", "2024-05-01 10:00:00"])
ANY = st.recursive(
    st.none() | st.booleans() | NUMBERS | TEXTS,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(NAMES, inner, max_size=3),
    max_leaves=4,
)
KINDS = [NUMBERS, TEXTS, st.booleans(), st.integers(), st.floats(), st.lists(NUMBERS), ANY]
"""Strategies for one kind of value each, so that the values are likely to fit one column."""
FILES = st.sampled_from(KINDS).flatmap(
    lambda kind: st.lists(st.dictionaries(NAMES, st.none() | kind, max_size=3), max_size=9)
)


def assert_same(found: Any, wanted: Any) -> None:
    """Assert that `found` equals `wanted`, allowing null for missing keys and floats for ints."""
    if isinstance(wanted, dict):
        assert wanted.keys() <= found.keys()
        for name in found:
            assert_same(found[name], wanted.get(name))
    elif isinstance(wanted, list):
        assert len(found) == len(wanted)
        for one, other in zip(found, wanted):
            assert_same(one, other)
    else:
        assert str(found) == str(wanted) or found == wanted  # nan does not equal itself
        assert isinstance(found, bool) == isinstance(wanted, bool)


@pytest.mark.slow
@given(
    records=FILES,
    ends=st.lists(st.sampled_from(["\n", "\n\n", "\r\n", " \n"]), min_size=1, max_size=3),
    is_ascii=st.booleans(),
    cuts=st.lists(st.integers(1, 200), max_size=3),
)
@example([{"a": 0.5}, {"a": True}], ["\n"], True, [])
@example([{"a": [{"b": 0.5}, {"b": True}]}], ["\n"], True, [])
@example([{"a": 0.5}, {"a": 2**53 + 1}], ["\n"], True, [])
@example([{"a": 2**63}, {"a": 1}], ["\n"], True, [])
@example([{}, {}], ["\n"], True, [])
def test_json_tables_contain_the_same_objects_that_map_receives(
    records: list[Any], ends: list[str], is_ascii: bool, cuts: list[int]
) -> None:
    lines = [json.dumps(record, ensure_ascii=is_ascii) for record in records]
    text = "".join(line + end for line, end in zip(lines, itertools.cycle(ends)))
    content = text.encode(errors="replace")
    expected = read("jsonlines", content, cuts)
    try:
        found = tables("jsonlines", content, cuts)
    except BadRecord as error:
        assert "does not fit the column" in str(error)
        return
    rows = [row for batch in found for row in batch.table.to_pylist()]
    keys = itertools.chain.from_iterable(batch.keys() for batch in found)
    assert list(keys) == [key for key, _ in expected]
    assert_same(rows, [value for _, value in expected])


@pytest.mark.parametrize(
    ("lines", "says"),
    [
        (['{"a": 1}', "[1]"], r"byte 9: map_table needs a JSON object in each line, not \[1\]"),
        (
            ['{"a": 1}', '{"a": "x"}', '{"a": 2}'],
            "byte 9: the value 'x' does not fit the column 'a'",
        ),
        (['{"a": 0.5}', '{"a": null}', '{"a": true}'], "byte 23: the value True does not fit"),
        (['{"a": 18446744073709551616}'], "byte 0: the value 18446744073709551616 does not fit"),
        (['{"a": {"b": 1}}', '{"a": {"b": []}}'], r"byte 16: the value {'b': \[\]} does not fit"),
        (['{"a": "\\ud800"}'], r"byte 0: the value '\\ud800' does not fit"),
    ],
)
def test_json_value_that_fits_no_column_is_refused_with_its_position(
    lines: list[str], says: str
) -> None:
    with pytest.raises(BadRecord, match=f"'file', {says}.*; define map or map_batch"):
        tables("jsonlines", "".join(f"{line}\n" for line in lines).encode())


def test_missing_json_key_becomes_null_in_the_table() -> None:
    [batch] = tables("jsonlines", b'{"a":1}\n\n{"b":{"c":"x"}}\n{"b":{"d":2.5}}\n')
    assert list(batch.keys()) == [0, 9, 25]
    assert batch.table.to_pydict() == {
        "a": [1, None, None],
        "b": [None, {"c": "x", "d": None}, {"c": None, "d": 2.5}],
    }


def test_later_json_tables_keep_earlier_columns_and_their_types(monkeypatch) -> None:
    monkeypatch.setattr(json_tables, "HEAD_BYTES", 1)
    content = b'{"a":0.5}\n{"b":{"c":"x"}}\n{"a":1,"d":[2]}'  # the last line is a table of its own
    [first, last] = tables("jsonlines", content)
    assert last.table.to_pylist() == [{"a": 1.0, "b": None, "d": [2]}]
    assert last.table.schema.types[:2] == first.table.schema.types
    with pytest.raises(BadRecord, match="byte 10: the value 9007199254740993 does not fit"):
        tables("jsonlines", f'{{"a":0.5}}\n{{"a":{2**53 + 1}}}'.encode())


AMOUNTS = st.sampled_from([None, 3, 3.0, 0.25])
ORDERS = st.fixed_dictionaries(
    {"a": AMOUNTS, "b": st.lists(AMOUNTS, max_size=2), "c": st.fixed_dictionaries({"d": AMOUNTS})}
)


@pytest.mark.slow
@given(st.lists(ORDERS, max_size=8), st.lists(st.integers(1, 300), max_size=4), st.integers(1, 150))
def test_json_number_types_do_not_depend_on_splits(records, cuts, head_bytes) -> None:
    content = "".join(f"{json.dumps(record)}\n" for record in records).encode()

    def rows(cuts):
        return [row for one in tables("jsonlines", content, cuts) for row in one.table.to_pylist()]

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(json_tables, "HEAD_BYTES", head_bytes)
        assert repr(rows(cuts)) == repr(rows([]))
        assert rows(cuts) == records
