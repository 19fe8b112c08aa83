"""Tests that finished tasks stay reusable after takeovers, restarts and killed jobs."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from mapreduce import Cluster, Job, Mapper
from mapreduce.errors import JobError
from tests.integration.job_cluster import MAPS, REDUCES, SOURCE, JobCluster
from tests.integration.reused_jobs import tasks_that_ran, with_finished_maps
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[JobCluster]:
    folder = tmp_path_factory.mktemp("reuse")
    (folder / "keep").touch()
    with JobCluster(folder) as cluster:
        yield cluster


@pytest.fixture
def cluster(running: JobCluster) -> Iterator[JobCluster]:
    """The shared cluster. Teardown checks that removing all jobs deletes their cached results."""
    yield running
    running.restore()
    for record in running.master.jobs():
        running.master.remove_job(record["name"], with_output=True)
    assert not running.keys("piece:cache:entry:")
    wait_until(lambda: not running.keys("piece:{"), "the end of all pieces")


@pytest.mark.long
def test_tasks_of_an_interrupted_job_are_reused_after_takeover_and_restart(
    cluster: JobCluster, tmp_path: Path
) -> None:
    job = with_finished_maps(cluster, tmp_path, "continued")
    assert cluster.master.interrupt_job(job.name)["has_kept_work"]
    for held in tmp_path.glob("*.held"):
        held.unlink()
    cluster.master.run_job(job.name, ["reuse"])
    job.wait_until_held()
    cluster.kill("master", cluster.leader)
    job.let_go()
    assert tasks_that_ran(job) == (0, REDUCES)
    assert job.record()["takeovers"]

    cluster.processes.down(lambda line: None)
    cluster.start()
    cluster.wait_for_workers()
    cluster.master.new_job(job.spec, SOURCE, replace=True)
    cluster.master.run_job(job.name, ["reuse"])
    assert tasks_that_ran(job) == (0, 0)


@pytest.mark.long
def test_killing_a_job_without_reuse_deletes_its_cached_results(
    cluster: JobCluster, tmp_path: Path
) -> None:
    job = with_finished_maps(cluster, tmp_path, "killed")
    cluster.master.interrupt_job(job.name)
    pieces = job.pieces()
    assert pieces
    cluster.master.run_job(job.name)
    assert pieces <= cluster.keys("piece:{")
    assert not cluster.master.kill_job(job.name)["has_kept_work"]
    wait_until(lambda: not cluster.keys("piece:"), "an empty cache")
    with pytest.raises(JobError, match="'priority' is not one of the options reuse"):
        cluster.master.run_job(job.name, ["priority"])
    assert job.record()["state"] == "killed"


@pytest.mark.long
def test_cached_results_of_a_reuse_job_survive_a_kill_and_are_protected_in_use(
    cluster: JobCluster, tmp_path: Path
) -> None:
    job = with_finished_maps(cluster, tmp_path, "asked", reuse=True)
    cluster.master.kill_job(job.name)
    lost = min(job.pieces())
    cluster.store.delete(lost, w=3)
    for held in tmp_path.glob("*.held"):
        held.unlink()
    cluster.master.run_job(job.name)
    job.wait_until_held()
    assert cluster.master.clear_cache()["in_use"] >= MAPS - 1
    job.let_go()
    assert tasks_that_ran(job) == (1, REDUCES)


@pytest.mark.long
def test_ctrl_c_in_a_program_keeps_finished_tasks_for_reuse(
    cluster: JobCluster, tmp_path: Path
) -> None:
    go_on = tmp_path / "go on"

    class LastWaits(Mapper):
        def map(self, key, value):
            import time

            while "n3" in value and not go_on.exists():
                time.sleep(0.01)
            yield value, 1

    def press_ctrl_c(status) -> None:
        if status.map.done == MAPS - 1:
            raise KeyboardInterrupt

    with Cluster(cluster.config.path) as client:
        job = Job("pressed", mapper=LastWaits, combine_files=False)
        with pytest.raises(KeyboardInterrupt, match=r"finished work is kept.*reuse=True"):
            client.run(job, "/books", progress=press_ctrl_c)
        go_on.mkdir()  # a folder, because a new file would prevent reuse
        job = Job("pressed", mapper=LastWaits, combine_files=False, reuse=True)
        result = client.run(job, "/books")
        assert result.summary["steps"][0]["map"]["reused"] == MAPS - 1
        assert "the last run did not finish them" in str(result.summary["notes"])
        assert len(list(result)) == 5 * MAPS
