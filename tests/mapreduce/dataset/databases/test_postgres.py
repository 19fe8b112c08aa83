"""Database reads and writes handle PostgreSQL's value types, locks and schemas."""

import datetime
from concurrent.futures import ThreadPoolExecutor

import numpy
import pytest

from mapreduce import Dataset
from mapreduce.errors import JobError
from tests.mapreduce.dataset.databases.support import INLINE, begin, commit, numbers_in, rows
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

LITERALS = [
    "123456789012345678901234567890.1234567890::numeric",
    "'NaN'::numeric",
    "9223372036854775807",
    "0.1::float4",
    "'-Infinity'::float8",
    "true",
    r"E'Malmö\t\\N\n'",
    r"'\x00ff5c'::bytea",
    "'2026-10-25 02:30:00.000001+01'::timestamptz",  # 02:30 occurs twice in Oslo that night
    "'0001-01-01 00:00'::timestamp",
    "'12:00+05:30'::timetz",
    "'2026-03-01'::date",
    "'3 days 00:00:00.5'::interval",
    "array['-1 hour', '-2 days -00:00:00.5', '0']::interval[]",
    "gen_random_uuid()",
    """'{"a": [1, null, 0.5, "é"], "b": 123456789012345678901234567890}'::jsonb""",
    """'"7"'::json""",
    "'[]'::jsonb",
    """array['"7"', '{"a": 1}', '[2]', null]::jsonb[]""",
    "array[[1, null], [3, 4]]",
    "array['a,b', 'NULL', null, '']",
    "'{}'::uuid[]",
    "array[now()]",
    "'10.0.0.0/8'::cidr",
    "int4range(1, 5)",
]


@pytest.fixture
def db(connect_postgres):
    return commit(connect_postgres(), "create table t (n int)", "insert into t values (0)")


def test_postgres_values_survive_read_and_write_unchanged(db):
    columns = ", ".join(f"{literal} as c{index}" for index, literal in enumerate(LITERALS))
    commit(
        db,
        "set time zone 'Europe/Oslo'",
        f"create table source as select {columns}",
        "insert into source default values",
        "create table target (like source)",
    )
    Dataset.from_database(db, "table source").map(dict).write_database(db, "target")
    source, target = (db.execute(f"select r::text from {name} r") for name in ("source", "target"))
    assert target.fetchall() == source.fetchall()


def test_whole_floats_and_nan_can_be_written_to_integer_and_text_columns(db):
    commit(db, "create table mixed (n bigint, note text)")
    items = [{"n": 1.0, "note": numpy.nan}, {"n": numpy.nan, "note": "nan"}]
    Dataset.from_items(items).write_database(db, "mixed", **INLINE)
    assert db.execute("table mixed").fetchall() == [(1, None), (None, "nan")]
    with pytest.raises(db.DataError):
        rows(2.0**53).write_database(db, "mixed", append=True, **INLINE)


def test_numpy_values_can_be_written_to_array_and_json_columns(db):
    commit(db, "create table vectors (n int, vector real[], details jsonb)")
    row = {"n": numpy.int8(1), "vector": numpy.ones(2), "details": {"best": numpy.float32(0.5)}}
    Dataset.from_items([row]).write_database(db, "vectors", **INLINE)
    assert db.execute("table vectors").fetchall() == [(1, [1.0, 1.0], {"best": 0.5})]


@pytest.mark.parametrize(
    ("column", "value"),
    [
        ("timestamp", datetime.datetime(2026, 3, 1, tzinfo=datetime.UTC)),
        ("timestamptz", datetime.datetime(2026, 3, 1)),
        ("timestamptz[]", [datetime.datetime(2026, 3, 1)]),
        ("time", datetime.time(12, tzinfo=datetime.UTC)),
    ],
)
def test_time_zone_mismatch_between_value_and_column_is_refused(db, column, value):
    commit(db, f"create table times (n {column})")
    with pytest.raises(JobError, match="time zone, unlike the value"):
        rows(value).write_database(db, "times", **INLINE)


def test_overwrite_of_a_qualified_table_keeps_its_index_and_grants(db):
    commit(
        db,
        'create schema "Reports" create table t (n int) create index by_n on t (n)',
        'grant select on "Reports".t to public',
    )
    for number in 1, 2:
        rows(number).write_database(db, "Reports.t", overwrite=True, **INLINE)
    assert (numbers_in(db, '"Reports".t'), numbers_in(db)) == ([2], [0])
    assert db.execute("select 1 from pg_indexes where indexname = 'by_n'").fetchall()
    grant = "select has_table_privilege('public', %s, 'select')"
    assert db.execute(grant, ['"Reports".t']).fetchone() == (True,)


@pytest.mark.parametrize(
    "definitions",
    [
        "create table parent (n int); create table child () inherits (parent)",
        "create table parent (n int primary key) partition by list (n);"
        "create table part partition of parent default;"
        "create table child (n int references part on delete cascade)",
    ],
)
def test_overwrite_cascading_through_inheritance_or_partition_is_refused(db, definitions):
    commit(db, definitions, "insert into parent values (0)")
    with pytest.raises(JobError, match="would cascade to child:"):
        rows(1).write_database(db, "parent", overwrite=True, **INLINE)


@pytest.mark.parametrize("isolation", ["read committed", "repeatable read"])
def test_overwrite_waits_for_another_writer_and_replaces_its_rows(db, connect_postgres, isolation):
    commit(db, f"set default_transaction_isolation = '{isolation}'")
    other = connect_postgres()
    begin(other, "insert into t values (5)")
    with ThreadPoolExecutor() as threads:
        writing = threads.submit(rows(1).write_database, db, "t", overwrite=True, **INLINE)
        waiting = "select 1 from pg_locks where not granted"
        wait_until(lambda: writing.done() or other.execute(waiting).fetchall(), "the overwrite")
        other.commit()
        writing.result()
    assert numbers_in(db) == [1]


def test_connection_lost_during_overwrite_keeps_old_rows(db, connect_postgres):
    commit(db, "alter table t add check (n < 2 or pg_terminate_backend(pg_backend_pid()))")
    with pytest.raises(db.OperationalError):
        rows(1, 2).write_database(db, "t", overwrite=True, **INLINE)
    assert numbers_in(connect_postgres()) == [0]


def test_load_in_a_transaction_block_is_committed_by_that_block(db, connect_postgres):
    with db.transaction():
        rows(1).write_database(db, "t", append=True, **INLINE)
        assert numbers_in(connect_postgres()) == [0]
    assert numbers_in(connect_postgres()) == [0, 1]


def test_constraints_stay_deferred_until_a_transaction_block_ends(db):
    commit(
        db,
        "create table parent (n int primary key)",
        "create table child (n int references parent deferrable initially deferred)",
    )
    with db.transaction():
        rows(1).write_database(db, "child", **INLINE)
        db.execute("insert into child values (2)")
        rows(1, 2).write_database(db, "parent", **INLINE)
    assert numbers_in(db, "child") == [1, 2]


def test_encoding_that_turns_text_into_bytes_is_refused(connect_postgres):
    connect_postgres(autocommit=True).execute(
        "create database legacy encoding 'SQL_ASCII' template template0"
    )
    query = "select 'Malmö' as town"
    with pytest.raises(JobError, match='pass client_encoding="utf8"'):
        Dataset.from_database(connect_postgres(dbname="legacy"), query)
    db = connect_postgres(dbname="legacy", client_encoding="utf8")
    assert Dataset.from_database(db, query).collect(**INLINE) == [{"town": "Malmö"}]


def test_json_wrappers_of_psycopg_are_accepted(db):
    from psycopg.types.json import Json, Jsonb

    commit(db, "create table documents (n jsonb)")
    rows(Jsonb({"a": 1}), Json(None), None).write_database(db, "documents", **INLINE)
    stored = db.execute("select n::text from documents").fetchall()
    assert stored == [('{"a": 1}',), ("null",), (None,)]


def test_read_in_failed_transaction_is_refused_and_rollback_still_works(db):
    with pytest.raises(db.DataError):
        db.execute("select 1 / 0")
    with pytest.raises(JobError, match="rollback"):
        Dataset.from_database(db, "table t")
    db.rollback()
    assert numbers_in(db) == [0]


def test_connection_with_row_factory_and_prepared_statements_works(db, connect_postgres):
    from psycopg.rows import dict_row

    custom = connect_postgres(row_factory=dict_row, prepare_threshold=0)
    rows(1).write_database(custom, "t", overwrite=True, **INLINE)
    commit(db, "alter table t add note text")
    rows(2).write_database(custom, "t", overwrite=True, **INLINE)
    assert Dataset.from_database(custom, "table t").collect(**INLINE) == [{"n": 2, "note": None}]
