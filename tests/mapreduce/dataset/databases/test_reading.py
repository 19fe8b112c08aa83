"""`Dataset.from_database` runs a query once, and stages a large result on disk."""

import gc
import sqlite3
import tempfile

import numpy
import pytest

from mapreduce import Dataset
from mapreduce.engine.usercode.shipping import loading
from mapreduce.errors import JobError
from mapreduce.runners import bars, display
from tests.mapreduce.dataset.databases.support import (
    INLINE,
    begin,
    commit,
    counting_to,
    in_transaction,
    numbers_in,
    rows,
)


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
def test_from_database_runs_its_query_immediately_and_only_once(connect):
    db = commit(connect(), "create table t (n int)", "insert into t values (1), (2), (3)")
    placeholder = "?" if isinstance(db, sqlite3.Connection) else "%s"
    was_in_transaction = in_transaction(db)
    dataset = Dataset.from_database(db, f"select n from t where n > {placeholder};", [1])
    assert in_transaction(db) == was_in_transaction
    commit(db, "delete from t").close()
    assert dataset.collect(**INLINE) == [{"n": 2}, {"n": 3}]


def test_reading_neither_commits_nor_undoes_pending_statements(connect):
    db = commit(connect(), "create table t (n int)")
    begin(db, "insert into t values (1)")
    with pytest.raises(db.Error, match="missing"):
        Dataset.from_database(db, "select missing from t")
    with pytest.raises((JobError, db.Error)):
        Dataset.from_database(db, "delete from t")
    assert Dataset.from_database(db, "select n from t").collect(**INLINE) == [{"n": 1}]
    assert numbers_in(connect()) == []


def test_empty_result_keeps_its_column_names(connect):
    dataset = Dataset.from_database(connect(), "select 1 as n, '5%' as text where 1 = 0")
    assert dataset.to_arrow(**INLINE).to_pydict() == {"n": [], "text": []}


@pytest.mark.slow
def test_column_keeps_its_type_in_a_task_that_sees_only_nulls(connect_sqlite):
    query = "select 1 as n, 'a' as text union all select null, null"
    dataset = Dataset.from_database(connect_sqlite(), query, per_task=1)
    types = dataset.map_batches(lambda table: {"schema": [str(table.schema)]}, format="arrow")
    assert types.collect(**INLINE) == [{"schema": "n: int64\ntext: string"}] * 2


def test_repeated_column_name_is_refused(connect):
    with pytest.raises(JobError, match="several columns named 'n'"):
        Dataset.from_database(connect(), "select 1 as n, 2 as n")


def test_closed_connection_is_refused(connect):
    db = connect()
    db.close()
    with pytest.raises(JobError, match=r"open a new one.*closed"):
        Dataset.from_database(db, "select 1")


@pytest.mark.parametrize("method", [Dataset.from_database, rows(1).write_database])
def test_database_url_is_refused_without_showing_its_password(method):
    with pytest.raises(JobError, match="has the type str") as raised:
        method("postgresql://app:secret@localhost/shop", "t")
    assert "secret" not in str(raised.value)


@pytest.mark.parametrize("method", ["from_database", "range(1).write_database"])
def test_job_file_cannot_use_a_database(method):
    with pytest.raises(JobError, match="a job file can't call"):
        exec(f"Dataset.{method}(None, 't')", {"__name__": loading.MODULE, "Dataset": Dataset})


@pytest.fixture
def temporary(tmp_path, monkeypatch):
    (folder := tmp_path / "temporary").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(folder))
    return folder


@pytest.mark.slow
@pytest.mark.parametrize("per_task", [None, 300])
def test_query_rows_staged_on_disk_are_deleted_with_their_dataset(
    connect, low_staging_thresholds, temporary, per_task
):
    dataset = Dataset.from_database(connect(), counting_to(1000), per_task=per_task)
    assert len(list(temporary.iterdir())) == 1
    assert dataset.collect(**INLINE) == [{"n": n} for n in range(1, 1001)]
    del dataset
    gc.collect()
    assert list(temporary.iterdir()) == []


def test_query_that_fails_halfway_leaves_no_file(connect_sqlite, low_staging_thresholds, temporary):
    db = connect_sqlite()
    db.create_function("inverse", 1, lambda n: 1 / n)
    with pytest.raises(sqlite3.OperationalError):
        Dataset.from_database(db, f"select inverse(n - 5000) from ({counting_to(5000)})")
    assert list(temporary.iterdir()) == []


@pytest.mark.slow
def test_identical_query_results_staged_on_disk_can_be_joined(
    connect_sqlite, low_staging_thresholds
):
    left, right = (Dataset.from_database(connect_sqlite(), counting_to(500)) for _ in range(2))
    assert left.join(right, on="n").sum("n", **INLINE) == sum(range(501))


@pytest.mark.parametrize(
    ("progress", "is_terminal", "is_shown"),
    [(None, True, True), (True, False, True), (None, False, False), (False, True, False)],
)
def test_long_database_reads_and_writes_show_progress(
    connect_sqlite, monkeypatch, capsys, progress, is_terminal, is_shown
):
    monkeypatch.setattr(display, "BARS_AFTER_S", 0)
    monkeypatch.setattr(display, "LINE_INTERVAL_S", 0)
    if is_terminal:
        monkeypatch.setattr(bars, "is_terminal", lambda stream: True)
        monkeypatch.setenv("FORCE_COLOR", "1")
        monkeypatch.setenv("TERM", "xterm")
    db = commit(connect_sqlite(), "create table t (n)")
    dataset = Dataset.from_database(db, counting_to(1), progress=progress)
    dataset.write_database(db, "t", progress=progress, **INLINE)
    printed = capsys.readouterr().err
    assert ("rows read: 1" in printed) == ("rows loaded: 1 of 1" in printed) == is_shown


@pytest.mark.slow
@pytest.mark.parametrize("last", [numpy.int64(1), numpy.float32(1.5), numpy.True_, numpy.array(1)])
def test_sqlite_compares_a_numpy_query_value_as_a_number(connect_sqlite, last):
    query = f"select n from ({counting_to(2)}) where n > "
    for placeholder, values in ("?", [last]), (":last", {"last": last}), ("?", numpy.array([last])):
        newer = Dataset.from_database(connect_sqlite(), query + placeholder, values)
        assert newer.collect(**INLINE) == [{"n": 2}]


@pytest.mark.slow
def test_query_values_may_be_a_read_only_dict(connect_sqlite):
    class ReadOnly(dict):  # like the `request.args` of Flask
        def __setitem__(self, name, value):
            raise TypeError("read-only")

        def __copy__(self):
            return self

    rows = Dataset.from_database(connect_sqlite(), "select :town as town", ReadOnly(town="Oslo"))
    assert rows.collect(**INLINE) == [{"town": "Oslo"}]


@pytest.mark.slow
def test_labels_of_a_series_of_query_values_are_not_ignored(connect_sqlite):
    pandas = pytest.importorskip("pandas")
    values = pandas.Series([20, 10], index=[1, 0])
    rows = Dataset.from_database(connect_sqlite(), "select ? as low, ? as high", values)
    assert rows.collect(**INLINE) == [{"low": 10, "high": 20}]
