"""Query rows staged on disk reach the tasks of every runner, and are written exactly once."""

import signal
from concurrent.futures import ThreadPoolExecutor

import pytest

from mapreduce import Cluster, Dataset
from mapreduce.cluster.launch.loopback import write_config
from tests.mapreduce.dataset.databases.support import commit, counting_to, numbers_in
from tests.support.running import running
from tests.support.spark import stop_java
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("runner", ["local", pytest.param("spark", marks=pytest.mark.long)])
def test_query_rows_staged_on_disk_reach_the_target_table(
    connect_sqlite, low_staging_thresholds, runner, request
):
    if runner == "spark":
        pytest.importorskip("pyspark")
        request.addfinalizer(stop_java)
    db = commit(connect_sqlite(), "create table t (n)")
    assert Dataset.from_database(db, counting_to(500)).write_database(db, "t", runner=runner) == 500
    assert numbers_in(db) == list(range(1, 501))


@pytest.mark.long
def test_changed_database_row_prevents_reuse(connect_sqlite, low_staging_thresholds):
    db = commit(connect_sqlite(), f"create table t as {counting_to(500)}")
    for _ in range(2):
        dataset = Dataset.from_database(db, "select n from t")
        assert dataset.sum("n", reuse=True) == sum(numbers_in(db))
        commit(db, "update t set n = 401 where n = 400")


@pytest.mark.long
@pytest.mark.parametrize("count", [2000, pytest.param(1_000_000, marks=pytest.mark.long)])
def test_rows_are_written_exactly_once_when_a_worker_is_killed(
    connect_postgres, low_staging_thresholds, tmp_path, count
):
    db = commit(
        connect_postgres(),
        f"create table source as select n, gen_random_uuid() from generate_series(1, {count}) n",
        "create table target (like source)",
    )
    (held := tmp_path / "held").mkdir()
    killed = tmp_path / "killed"

    def hold_the_second_half(row):
        if row["n"] > count / 2 and row["n"] % 100 == 50 and not killed.exists():
            (held / str(row["n"])).touch()
            wait_until(killed.exists, "the kill")
        return row

    dataset = Dataset.from_database(db, "table source order by n", per_task=count // 20)
    dataset = dataset.map(hold_the_second_half)
    config = write_config(tmp_path, nodes=1, workers=2, slots=1, settings="fsync = no")
    with (
        running(config, patient=False) as servers,
        Cluster(tmp_path / "cluster.ini") as cluster,
        ThreadPoolExecutor() as threads,
    ):
        writing = threads.submit(dataset.write_database, db, "target", cluster=cluster)
        wait_until(lambda: writing.done() or len(list(held.iterdir())) >= 2, "two busy workers")
        workers = [
            process for server, process in servers.running().items() if server.kind == "worker"
        ]
        workers[0].signal(signal.SIGKILL)
        killed.touch()
        assert writing.result() == count
    assert db.execute("select count(*) from target").fetchone() == (count,)
    assert db.execute("table source except table target").fetchall() == []
