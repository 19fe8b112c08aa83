"""`Dataset.write_database` loads an SQLite or PostgreSQL table completely or not at all."""

import pytest

from mapreduce import Dataset
from mapreduce.errors import JobError, JobFailed
from tests.mapreduce.dataset.databases.support import (
    INLINE,
    begin,
    commit,
    in_transaction,
    numbers_in,
    rows,
)

MUST_NOT_RUN = Dataset.range(1).map(lambda n: 1 / n)


@pytest.fixture
def db(connect):
    """Return a connection to a database with the row 0 in table `t`, and an empty table `log`."""
    return commit(
        connect(),
        "create table log (n int primary key)",
        "create table t (n int primary key, note text default 'none',"
        " entry int references log deferrable initially deferred)",
        "insert into t (n) values (0)",
    )


@pytest.mark.max_cases(slow=3)
@pytest.mark.slow
@pytest.mark.parametrize(("mode", "expected"), [("append", [0, 1, 2]), ("overwrite", [1, 2])])
def test_successful_write_commits_rows_and_pending_statements(db, connect, mode, expected):
    begin(db, "insert into log values (7)")
    assert rows(1, 2).write_database(db, "t", **{mode: True}, **INLINE) == 2
    other = connect()
    assert other.execute("select n, note from t").fetchall() == [(n, "none") for n in expected]
    assert numbers_in(other, "log") == [7]


def test_overwrite_with_empty_dataset_empties_the_table(db, connect):
    assert rows().write_database(db, "t", overwrite=True, **INLINE) == 0
    assert numbers_in(connect()) == []


@pytest.mark.parametrize(
    ("table", "options", "message"),
    [
        ("t", {}, "is not empty"),
        ("t; drop table t", {}, "does not exist"),
        ("missing.t", {}, "does not exist"),
        ("", {}, "must be a name"),
        ("t", {"overwrite": "partitions"}, "True or False"),
        ("t", {"overwrite": True, "append": True}, "not both"),
    ],
)
def test_invalid_write_fails_before_job_runs_and_keeps_pending_statements(
    db, table, options, message
):
    begin(db, "insert into log values (7)")
    with pytest.raises(JobError, match=message):
        MUST_NOT_RUN.write_database(db, table, **options, **INLINE)
    assert (numbers_in(db), numbers_in(db, "log")) == ([0], [7])


@pytest.mark.max_cases(slow=9)
@pytest.mark.slow
@pytest.mark.parametrize("is_pending", [False, True])
@pytest.mark.parametrize(
    ("items", "message"),
    [
        ([{"n": 1}, {"n": 1}], "(?i)unique"),
        ([{"n": 1, "entry": 99}], "(?i)foreign key"),
        ([{"n": 1, "nose": ""}], r"fields \['nose'\], but the columns"),
        ([{"n": 1}, {"n": 2, "note": ""}], r"only some rows have the fields \['note'\]"),
        ([{"n": 1, "note": object()}], "type 'object'"),
    ],
)
def test_failed_write_rolls_back_only_its_own_changes(db, connect, items, message, is_pending):
    if is_pending:
        begin(db, "insert into log values (7)")
    was_in_transaction = in_transaction(db)
    with pytest.raises((JobError, db.Error), match=message):
        Dataset.from_items(items).write_database(db, "t", overwrite=True, **INLINE)
    assert in_transaction(db) == was_in_transaction
    assert (numbers_in(db), numbers_in(db, "log")) == ([0], [7] if is_pending else [])
    assert numbers_in(connect(), "log") == []


@pytest.mark.slow
def test_fields_match_quoted_columns_by_name(db):
    commit(db, 'create table "Order %s" ("group" text, "5% ""off""?" int)')
    items = [{"group": "'); --", '5% "off"?': 1}, {'5% "off"?': 2, "group": "\\N\t\n"}]
    Dataset.from_items(items).write_database(db, "Order %s", **INLINE)
    assert Dataset.from_database(db, 'select * from "Order %s"').collect(**INLINE) == items


@pytest.mark.parametrize("action", ["cascade", "set null", "set default"])
def test_overwrite_that_would_cascade_is_refused(db, action):
    commit(db, f"create table child (n int references T on delete {action})")
    with pytest.raises(JobError, match="would cascade to child"):
        MUST_NOT_RUN.write_database(db, "t", overwrite=True, **INLINE)


def test_table_that_refers_to_itself_can_be_overwritten(db):
    commit(db, "alter table t add parent int references t on delete cascade")
    rows(1).write_database(db, "t", overwrite=True, **INLINE)
    assert numbers_in(db) == [1]


@pytest.mark.slow
@pytest.mark.parametrize("is_persisted", [False, True])
def test_overwrite_with_rejects_needs_max_rejects(connect_sqlite, capsys, is_persisted):
    db = commit(connect_sqlite(), "create table t (n)", "insert into t values (0)")
    dataset = Dataset.range(3).map(lambda n: {"n": 2 // n}, on_error="reject")
    if is_persisted:
        dataset = dataset.persist(**INLINE)
    with pytest.raises(JobError, match="pass `max_rejects=N`"):
        dataset.write_database(db, "t", overwrite=True, **INLINE)
    assert "rejected: ZeroDivisionError 1" in capsys.readouterr().err
    with pytest.raises((JobError, JobFailed), match="max_rejects"):
        dataset.write_database(db, "t", overwrite=True, max_rejects=0, **INLINE)
    assert numbers_in(db) == [0]
    dataset.write_database(db, "t", overwrite=True, max_rejects=1, **INLINE)
    assert numbers_in(db) == [1, 2]


@pytest.mark.slow
def test_overwrite_with_skipped_records_needs_max_rejects(connect_sqlite):
    db = commit(connect_sqlite(), "create table t (n)", "insert into t values (0)")
    dataset = Dataset.range(3).map(lambda n: {"n": 2 // n})
    with pytest.raises(JobError, match="pass `max_rejects=N`"):
        dataset.write_database(db, "t", overwrite=True, skip_bad_records=1)
    assert numbers_in(db) == [0]
