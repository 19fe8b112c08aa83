"""A load into PostgreSQL stores what INSERT stores, except for the rules in the manual."""

import collections
import dataclasses
import enum
import json
import math
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from uuid import UUID

import numpy
import pandas
import pytest

from mapreduce.data import databases
from mapreduce.data.databases.contract import Table
from mapreduce.errors import JobError
from tests.mapreduce.dataset.databases.support import INLINE, commit, rows

psycopg = pytest.importorskip("psycopg")
pytestmark = pytest.mark.slow

REFUSED = "refused"
ID = UUID(int=0xABCDEF << 100)
NAIVE = datetime(2026, 3, 1, 23, 30, 5, 123456)
ZONED = NAIVE.replace(tzinfo=timezone(timedelta(hours=-2)))
NANOSECONDS = "2026-03-01T23:30:05.123456789"

NUMBERS = [0, -7, 2**40, 1.0, 2.5, -3.5, 0.1, 1.1 * 1.15, 1e-7, 1.5e15, 1e22, -math.inf, math.nan]
DECIMALS = [Decimal(text) for text in ("1250.00", "2.5", "-2.5", "1E+2", "1E-9", "NaN")]
TIMES = [NAIVE, ZONED, NAIVE.date(), NAIVE.time(), ZONED.timetz(), timedelta(days=1, seconds=5)]
STRINGS = ["12", "red", "", 'NULL, "a"\t\\é', str(ID), NANOSECONDS, f"{NANOSECONDS}+00:00"]
LISTS = [[], [1, None], [[1, 2], [3, 4]], [0.5, 2.5], [True], [ID], [NAIVE], [ZONED], ["red", ""]]
BUILT_IN = [None, True, ID, b"\0\\", {"a": [1]}, *NUMBERS, *DECIMALS, *TIMES, *STRINGS, *LISTS]

VALUES = [
    *((value, value) for value in BUILT_IN),
    (numpy.int8(3), 3),
    (numpy.uint64(2**63), 2**63),
    (numpy.float32(2.5), 2.5),
    (numpy.float64("nan"), math.nan),
    (numpy.False_, False),
    (numpy.str_("red"), "red"),
    (numpy.datetime64(NANOSECONDS), NAIVE),
    (numpy.datetime64("2026-03-01"), date(2026, 3, 1)),
    (numpy.timedelta64(5, "s"), timedelta(seconds=5)),
    (numpy.datetime64("NaT", "ns"), None),
    (numpy.array([1.0, 2.0], "float32"), [1.0, 2.0]),
    (pandas.Timestamp(NANOSECONDS), NAIVE),
    (pandas.Timestamp(ZONED), ZONED),
    (pandas.Timedelta(seconds=5), timedelta(seconds=5)),
    (pandas.NA, None),
    (pandas.NaT, None),
    ([0.5, 0, 1], [0.5, 0.0, 1.0]),
    ([Decimal("3.0"), 4, pandas.NA], [Decimal("3.0"), Decimal(4), None]),
    ([numpy.arange(2), [numpy.int8(2), 3]], [[0, 1], [2, 3]]),
    ([numpy.datetime64(NAIVE), NAIVE], [NAIVE, NAIVE]),
    ([1.0, math.nan], [1.0, math.nan]),
]
"""Pairs of a value to load, and the equivalent value that INSERT is given."""

COLUMNS = {
    "integer": ["smallint", "bigint", "quantity", "integer[]", "quantity[]", "quantities"],
    "float": ["real", "float8", "float8[]"],
    "numeric": ["numeric(9, 2)", "price", "price[]"],
    "exact": ["numeric"],
    "text": ["text", "varchar(5)", "text[]"],
    "boolean": ["boolean", "boolean[]"],
    "naive": ["timestamp", "time", "timestamp[]"],
    "zoned": ["timestamptz", "timetz", "moment[]"],
    "date": ["date"],
    "json": ["jsonb", "document"],
    "other": ["interval", "uuid", "uuid[]", "bytea", "colour", "colour[]"],
}


@pytest.fixture
def db(connect_postgres):
    return commit(
        connect_postgres(),
        "set time zone 'Asia/Tokyo'",
        "create type colour as enum ('red', 'GREEN')",
        "create domain quantity as integer check (value >= 0)",
        "create domain quantities as quantity[]",
        "create domain price as numeric(9, 2)",
        "create domain moment as timestamptz",
        "create domain document as jsonb",
    )


def stored_by(db, write):
    """Return the text that `write` stores in the table `t`, or `REFUSED`. Then roll back."""
    try:
        write()
        return db.execute("select n::text from t").fetchone()[0]
    except (psycopg.Error, JobError):
        return REFUSED
    finally:
        db.rollback()


def inserted(db, value):
    return stored_by(db, lambda: db.execute("insert into t values (%s)", [value], prepare=False))


def loaded(db, value):
    with databases.using(db) as database:
        return stored_by(db, lambda: database.insert(Table("", "t"), ["n"], [[value]]))


def is_nan(value):
    return isinstance(value, float | Decimal) and math.isnan(value)


def as_json(value):
    """Apply the manual's rules for JSON."""
    if isinstance(value, list):
        return list(map(as_json, value))
    if isinstance(value, float | Decimal):
        return float(value) if math.isfinite(value) else None
    if isinstance(value, date | time):
        return value.isoformat()
    return str(value) if isinstance(value, UUID) else value


def expected(db, family, column, value):
    """Return what a column must store, or `...` if any result is acceptable."""
    is_array = column.endswith("[]") or column == "quantities"
    elements = value if is_array and isinstance(value, list) else [value]
    if family in ("integer", "text", "boolean") and is_array == isinstance(value, list):
        elements = [None if is_nan(element) else element for element in elements]
        value = elements if is_array else elements[0]
    if family == "integer" and isinstance(value, float) and abs(value) >= 2**53:
        return REFUSED
    if family in ("naive", "zoned"):
        times = [element for element in elements if isinstance(element, datetime | time)]
        if any(bool(element.tzinfo) != (family == "zoned") for element in times):
            return REFUSED
    if family == "exact" and isinstance(value, float):
        value = repr(value)
    if value == ZONED and column in ("date", "timetz"):
        value = value.date() if column == "date" else value.timetz()
    if family == "text" and any(
        isinstance(element, datetime | time | timedelta) or (isinstance(element, list) > is_array)
        for element in elements
    ):
        return ...  # psycopg's spelling is stored
    # COPY accepts more than INSERT, such as 1 for a boolean.
    return ... if (result := inserted(db, value)) == REFUSED else result


@pytest.mark.max_cases(slow=5)
@pytest.mark.parametrize("family", [family for family in COLUMNS if family != "json"])
def test_load_stores_what_insert_stores(db, family):
    differences = []
    for column in COLUMNS[family]:
        commit(db, "drop table if exists t", f"create table t (n {column})")
        cells = [(value, expected(db, family, column, plain)) for value, plain in VALUES]
        cells = [(value, wanted) for value, wanted in cells if wanted is not ...]
        assert any(wanted not in (None, REFUSED) for _, wanted in cells)
        for value, wanted in cells:
            if (stored := loaded(db, value)) != wanted:
                differences.append(f"{value!r} in {column} is {stored!r}, not {wanted!r}")
    assert not differences, "\n".join(differences)


@pytest.mark.filterwarnings("ignore:Discarding nonzero nanoseconds")
@pytest.mark.parametrize("column", COLUMNS["json"])
def test_json_column_stores_each_value_as_json(db, column):
    commit(db, f"create table t (n {column})")
    for value, plain in VALUES:
        if plain is None:
            assert loaded(db, value) is None
        elif not isinstance(plain, bytes | timedelta):
            assert json.loads(loaded(db, value)) == as_json(plain)


@pytest.mark.parametrize(
    "text",
    [
        *(f"{NANOSECONDS}+02:00", "2026-03-01 12:00 -0030", "20260301T120000+01"),
        *("1:30 PM UTC+1", "2026-03-01+02:00"),
    ],
)
def test_string_with_an_offset_is_refused_by_a_column_without_a_zone(db, text):
    commit(db, "create table t (n timestamp)", "create table times (n time[])")
    for table, value in ("t", text), ("times", [text]):
        with pytest.raises(JobError, match="has no time zone, unlike the value"):
            rows(value).write_database(db, table, **INLINE)


def test_other_strings_are_left_to_postgres(db):
    commit(db, "create table t (n timestamp)")
    for text in "2026-03-01", "2026-03-01T12:00Z", "2026-03-01 12:00-00", "12:00 2026-03-01":
        assert loaded(db, text) == inserted(db, text)


def test_negative_duration_with_nanoseconds_is_loaded(db):
    commit(db, "create table t (n interval)")
    assert loaded(db, "-PT1.500000001S") == "-00:00:01.5"


def test_nan_in_place_of_a_list_is_null(db):
    commit(db, "create table t (n text[])")
    assert loaded(db, math.nan) is loaded(db, numpy.float32("nan")) is None


def test_enum_member_is_stored_by_value_or_else_by_name(db):
    colour = enum.Enum("Colour", {"RED": "red", "GREEN": 2})
    commit(db, "create table t (n colour[])")
    assert loaded(db, list(colour)) == "{red,GREEN}"


def test_named_tuples_fill_a_composite_type(db):
    point = collections.namedtuple("Point", "x label")(numpy.int8(1), "a,b")
    commit(db, "create type spot as (x int, label text)", "create table t (n spot[])")
    assert loaded(db, [point]) == inserted(db, [(1, "a,b")]) != REFUSED


def register(db, kind, dump, type_name=None):
    oid = psycopg.types.TypeInfo.fetch(db, type_name).oid if type_name else 0
    members = {"oid": oid, "dump": lambda self, value: dump(value).encode()}
    db.adapters.register_dumper(kind, type("Dumper", (psycopg.adapt.Dumper,), members))


@dataclasses.dataclass
class Money:
    cents: int


@pytest.mark.parametrize(
    ("column", "value", "stored"),
    [
        ("numeric", Money(250), "2.5"),
        ("integer", Money(250), "3"),
        ("price[]", [Money(250), None], "{2.50,NULL}"),
        ("text", "@", "@@"),
        ("text[]", ["@"], "{@@}"),
        ("timestamp", datetime(2026, 3, 1, tzinfo=UTC), "2026-01-01 00:00:00"),
    ],
)
def test_registered_dumper_goes_first(db, column, value, stored):
    commit(db, f"create table t (n {column})")
    register(db, Money, lambda money: str(money.cents / 100), "numeric")
    register(db, datetime, lambda moment: f"{moment.year}-01-01")
    register(db, str, lambda text: text.replace("@", "@@"))  # applied twice, it would write four
    assert loaded(db, value) == stored


def test_registered_dumper_is_not_used_for_an_array_or_json_of_another_type(db):
    register(db, numpy.ndarray, lambda array: "(1,2)", "point")
    db.adapters.register_dumper(dict, psycopg.types.json.JsonbDumper)
    for column, value, stored in [
        ("point", numpy.ones(2), "(1,2)"),
        ("point[]", [numpy.ones(2)], '{"(1,2)"}'),
        ("real[]", [numpy.ones(2)], "{{1,1}}"),
        ("real[]", numpy.ones(2), "{1,1}"),
        ("jsonb", numpy.ones(2), "[1.0, 1.0]"),
        ("jsonb", {"a": math.nan}, '{"a": null}'),
    ]:
        commit(db, "drop table if exists t", f"create table t (n {column})")
        assert loaded(db, value) == stored


def test_array_is_written_with_the_delimiter_of_its_type(db):
    register(db, Money, lambda money: f"(1,{money.cents}),(0,0)", "box")
    commit(db, "create table t (n box[])")
    for box in Money(2), "(1,2),(0,0)":
        assert loaded(db, [box, None, box]) == "{(1,2),(0,0);NULL;(1,2),(0,0)}"


def test_strings_in_an_array_are_quoted(db):
    commit(db, "create table t (n text[])")
    strings = [["NULL", None, ' a"\\'], ["{b,c}", "", "\té\n"]]
    assert loaded(db, strings) == inserted(db, strings) != REFUSED


def test_sparse_vector_ignores_the_dumper_for_dense_vectors(db):
    # This type stands in for the extension's, and accepts any text.
    commit(
        db,
        "create type sparsevec",
        "create function sparse_in(cstring) returns sparsevec language internal strict as 'textin'",
        "create function sparse_out(sparsevec) returns cstring language internal as 'textout'",
        "create type sparsevec (input = sparse_in, output = sparse_out)",
        "create table t (n sparsevec)",
    )
    register(db, numpy.ndarray, lambda array: str(array.tolist()), "point")
    assert loaded(db, numpy.array([0, 1.5, 0])) == "{2:1.5}/3"


def test_lists_and_arrays_are_written_in_the_syntax_of_pgvector(db):
    # This type stands in for the extension's, which is not part of PostgreSQL.
    commit(
        db,
        "create type vector",
        "create function vector_in(cstring) returns vector language internal strict as 'jsonb_in'",
        "create function vector_out(vector) returns cstring language internal as 'jsonb_out'",
        "create type vector (input = vector_in, output = vector_out)",
        "create table t (n vector)",
    )
    for value in [1.5, 2.0], (1.5, 2.0), numpy.array([1.5, 2], "float32"), "[1.5,2.0]":
        assert loaded(db, value) == "[1.5, 2.0]"
    commit(db, "drop table t", "create table t (n vector[])")
    assert loaded(db, numpy.eye(2, dtype=int)) == '{"[1, 0]","[0, 1]"}'
