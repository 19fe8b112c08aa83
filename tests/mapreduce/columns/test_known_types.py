"""`ColumnTypes` are stored as the text of earlier releases, and `KnownTypes` collects them."""

import random
import subprocess
import sys
from dataclasses import fields

import pytest

from mapreduce.columns import known_types
from mapreduce.columns.exact_columns import UNKNOWN
from mapreduce.columns.known_types import NO_TYPES, ColumnTypes, Hint, KnownTypes
from mapreduce.data.formats.pickled import WritePickle
from mapreduce.errors import BadRecord
from tests.support.lengths import seeds

NAME_CHARACTERS = 'ab1_é² \t\n\0"\\,:=<>[](){}'
FLAT_TYPES = ["null", "int32", "decimal128(9,2)", "timestamp[ns,tz=+01:00]"]

WRITTEN_BY_0_7_0 = {
    '={"id": "int64", "town": "utf8", "year": "int32"}': ColumnTypes(
        rows=[{"id": "int64", "town": "utf8", "year": "int32"}]
    ),
    '={"id": "int32", "old": "timestamp[ns]"}\n'
    "id:int32,old:timestamp[ns]\t\t[{}, {}]\told:timestamp[ns,tz=naive-UTC]": ColumnTypes(
        [
            Hint(
                {"id": "int32", "old": "timestamp[ns]"},
                in_utc={"old": "timestamp[ns,tz=naive-UTC]"},
            )
        ],
        rows=[{"id": "int32", "old": "timestamp[ns]"}],
    ),
    '"full name":string,é:float,s:struct<"a,\\"b":list<int16>>\t': ColumnTypes(
        [Hint({"full name": "string", "é": "float", "s": 'struct<"a,\\"b":list<int16>>'})]
    ),
    'at:time64[ns]\tat:time64[ns]\t[{"size": "/////3AA"}, {"n": "is an index"}]': ColumnTypes(
        [
            Hint(
                {"at": "time64[ns]"},
                {"at": "time64[ns]"},
                {"size": "/////3AA"},
                {"n": "is an index"},
            )
        ]
    ),
    '<{"id": "int8"}\n>{"\\u0000others": "null"}': ColumnTypes(
        left=[{"id": "int8"}], right=[UNKNOWN]
    ),
}


def random_name(chance):
    return "".join(chance.choices(NAME_CHARACTERS, k=chance.randrange(4)))


def random_type(chance):
    inner = chance.choice(FLAT_TYPES)
    return chance.choice([inner, f"map<int8,{inner}>", f'struct<a:{inner},">,\\"":list<{inner}>>'])


def random_columns(chance):
    return {random_name(chance): random_type(chance) for _ in range(chance.choice([0, 0, 1, 3]))}


def random_types(chance):
    def some(make):
        return [make() for _ in range(chance.randrange(4))]

    hints = some(lambda: Hint(*(random_columns(chance) for _ in fields(Hint))))
    return ColumnTypes(hints, *(some(lambda: random_columns(chance)) for _ in range(3)))


@seeds(quick=200, in_ci=200, long=5000)
def test_decoding_restores_encoded_types(seeds):
    for seed in seeds:
        types = NO_TYPES.union(random_types(random.Random(seed)))
        assert ColumnTypes.decode(types.encode()) == types, seed


@seeds(quick=50, in_ci=50, long=1000)
def test_known_types_are_the_sorted_distinct_lines_in_any_order_of_arrival(seeds):
    for seed in seeds:
        chance = random.Random(seed)
        added = [random_types(chance) for _ in range(3)]
        lines = {line for types in added for line in types.encode().split("\n") if line}
        source = KnownTypes()
        known = KnownTypes(source)
        for types in chance.sample(added * 2, k=6):
            chance.choice([source, known]).add(types)
            assert known.value.union(types) == known.value, seed
        assert known.value == ColumnTypes.decode("\n".join(sorted(lines))), seed


@pytest.mark.parametrize("text", WRITTEN_BY_0_7_0)
def test_stored_text_is_that_of_an_earlier_release(text):
    assert ColumnTypes.decode(text) == WRITTEN_BY_0_7_0[text]
    assert WRITTEN_BY_0_7_0[text].encode() == text


def test_lines_of_other_kinds_are_skipped():
    assert ColumnTypes.decode('\nid:int32\n={"k": "int64"}') == ColumnTypes(rows=[{"k": "int64"}])


def test_schemas_that_differ_only_in_order_are_distinct():
    schemas = [{"a": "int8", "b": "int8"}, {"b": "int8", "a": "int8"}]
    united = NO_TYPES.union(ColumnTypes(rows=schemas[::-1]))
    assert [list(columns) for columns in united.rows] == [["a", "b"], ["b", "a"]]


def test_growth_is_reported_only_for_new_entries():
    known = KnownTypes()
    sizes = []
    known.on_growth = lambda: sizes.append(len(known.value.hints))
    for kind in ("int8", "int8", "int16"):
        known.add(ColumnTypes([Hint({"id": kind})]))
    known.add(ColumnTypes([Hint()], rows=[UNKNOWN]))
    assert sizes == [1, 2]


def test_adding_many_schemas_sorts_them_only_once(monkeypatch):
    formatted = []
    format_columns = known_types._format_columns

    def counting(columns):
        formatted.append(columns)
        return format_columns(columns)

    monkeypatch.setattr(known_types, "_format_columns", counting)
    known = KnownTypes()
    for number in range(100):
        known.add(ColumnTypes(rows=[{f"column {number}": "int8"}]))
    assert len(known.value.rows) == len(known.value.columns) == len(formatted) == 100


@pytest.mark.parametrize("text", ["={", "=7", "id\t", "\t\t[]"])
def test_frame_with_malformed_types_is_a_bad_record(text):
    frame = WritePickle().write([(1, 2)], text)
    with pytest.raises(BadRecord, match="not a complete frame"):
        list(WritePickle().decode([frame], "part"))


@pytest.mark.slow
@pytest.mark.spawns
def test_hints_are_decoded_and_changed_without_pyarrow():
    program = """
import sys
sys.modules["pyarrow"] = None
from mapreduce.columns.known_types import ColumnTypes
types = ColumnTypes.decode("a:int8,b:list<int8>\\t")
print(types.map_hints(lambda hint: hint.renamed({"b": "a"})).encode())
"""
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "a:list<int8>\t\n"
