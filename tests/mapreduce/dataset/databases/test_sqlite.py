"""Database reads and writes handle SQLite's value types, schemas and faults."""

import datetime
import decimal
import http
import signal
import sqlite3
import subprocess
import sys
import uuid

import numpy
import pandas
import pyarrow
import pytest

from mapreduce import Dataset
from mapreduce.errors import JobError
from tests.mapreduce.dataset.databases.support import INLINE, begin, commit, numbers_in, rows


@pytest.fixture
def db(connect_sqlite):
    return commit(connect_sqlite(), "create table t (n)")


@pytest.mark.slow
def test_native_sqlite_values_survive_write_and_read_unchanged(db):
    values = [None, 2**63 - 1, 7.0, 1e-320, float("inf"), "7", "", "Malmö\0", b"", b"\xfe\0"]
    rows(*values).write_database(db, "t", **INLINE)
    copied = Dataset.from_database(db, "select n from t").collect(**INLINE)
    assert repr([row["n"] for row in copied]) == repr(values)


@pytest.mark.slow
def test_non_native_values_are_converted_to_sqlite_types(db):
    pairs = [
        (numpy.int64(5), 5),
        (numpy.float32(0.5), 0.5),
        (http.HTTPStatus.OK, 200),
        (pandas.NA, None),
        (pyarrow.scalar(None, "int64"), None),
        (pyarrow.scalar(5), 5),
        ([decimal.Decimal("NaN"), '"NaN', decimal.Decimal("-Inf")], r'[null,"\"NaN",null]'),
        (bytearray(b"x"), b"x"),
        (decimal.Decimal("1.10"), "1.10"),
        (uuid.UUID(int=0), "00000000-0000-0000-0000-000000000000"),
        (datetime.datetime(2026, 3, 1, tzinfo=datetime.UTC), "2026-03-01 00:00:00+00:00"),
        (numpy.datetime64("2026-03-01", "ns"), "2026-03-01 00:00:00"),
        (datetime.timedelta(hours=2), "2:00:00"),
        (
            {"sizes": numpy.arange(2), "price": decimal.Decimal("1.10")},
            '{"sizes":[0,1],"price":1.10}',
        ),
        ([pandas.Timestamp("2026-03-01"), pandas.NaT], '["2026-03-01T00:00:00",null]'),
    ]
    rows(*(value for value, _ in pairs)).write_database(db, "t", **INLINE)
    assert db.execute("select n from t").fetchall() == [(stored,) for _, stored in pairs]


@pytest.mark.slow
def test_connection_with_custom_row_and_text_factories_works(db):
    db.row_factory = lambda cursor, row: "the user's own row"
    db.text_factory = bytes
    for number in 1, 2:
        rows(number).write_database(db, "t", overwrite=True, **INLINE)
    assert Dataset.from_database(db, "select n from t").collect(**INLINE) == [{"n": 2}]


@pytest.mark.parametrize("name", ["other.parent", "parent"])
def test_cascading_overwrite_in_attached_database_is_refused(db, name):
    commit(
        db,
        "attach ':memory:' as other",
        "create table other.parent (n primary key)",
        "create table other.child (n references parent on delete cascade)",
    )
    rows(1).write_database(db, name, **INLINE)
    with pytest.raises(JobError, match="would cascade to child"):
        rows(2).write_database(db, name, overwrite=True, **INLINE)


def test_table_that_was_filled_during_the_job_is_refused(db, connect_sqlite):
    other = connect_sqlite(check_same_thread=False)

    def fill(status):
        commit(other, "delete from t", "insert into t values (0)")

    with pytest.raises(JobError, match="is not empty"):
        rows(1).write_database(db, "t", progress=fill, **INLINE)
    assert numbers_in(db) == [0]


def test_commit_that_a_reader_blocks_keeps_pending_statements(db, connect_sqlite):
    begin(db, "select count(*) from t")
    writer = connect_sqlite(timeout=0)
    begin(writer, "insert into t values (0)")
    with pytest.raises(sqlite3.OperationalError, match="locked"):
        rows(1).write_database(writer, "t", overwrite=True, **INLINE)
    assert numbers_in(writer) == [0]


@pytest.mark.slow
def test_full_database_keeps_its_old_rows(db):
    commit(db, "insert into t values (0)", "pragma max_page_count = 10")
    with pytest.raises(sqlite3.OperationalError, match="full"):
        rows(1, bytes(1_000_000)).write_database(db, "t", overwrite=True, **INLINE)
    assert numbers_in(db) == [0]


KILLED_IN_THE_LOAD = """
import signal, sqlite3
from mapreduce import Dataset

class Fatal:
    def __conform__(self, protocol):
        signal.raise_signal(signal.SIGKILL)

dataset = Dataset.from_items([{"n": bytes(5_000_000)}, {"n": Fatal()}])
dataset.write_database(sqlite3.connect("test.db"), "t", overwrite=True, runner="inline")
"""


@pytest.mark.slow
def test_killed_overwrite_keeps_the_old_rows(db, tmp_path, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    commit(db, "insert into t values (0)")
    program = subprocess.run([sys.executable, "-c", KILLED_IN_THE_LOAD], cwd=tmp_path)
    assert program.returncode == -signal.SIGKILL
    assert (tmp_path / "test.db-journal").exists()
    assert numbers_in(db) == [0]
