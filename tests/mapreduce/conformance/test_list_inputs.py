"""Jobs with Python lists as input run on each runner, and can be reused and replayed.

The main job also uses function reducers, a broadcast, automatic reducers and partition folders. The
last test writes a cluster job's output to store keys.
"""

import io
import json
from pathlib import Path

import pytest

from dynamo import files
from mapreduce import Cluster, Dataset, Items, Job
from mapreduce.engine.scheduling.tasknames import parse_task
from mapreduce.errors import JobError
from mapreduce.features.report.record import of_reply
from mapreduce.runners.cluster.replay import replay
from tests.mapreduce.conformance.sales_job import check_sales, sales_job
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("runner", ["inline", "local"])
def test_job_with_list_inputs_runs_locally_and_leaves_no_temporary_files(
    runner, tmp_path: Path, monkeypatch
):
    (tmp_path / "scratch").mkdir()
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path / "scratch"))
    check_sales(output=tmp_path / "out", runner=runner)
    assert not list((tmp_path / "scratch").iterdir())


def test_changed_broadcast_list_prevents_reuse(tmp_path: Path):
    for number, (names, reused) in enumerate([("ab", 0), ("ab", 3), ("ac", 0)]):
        job = sales_job(list(names), reuse=True)
        result = job.run(output=tmp_path / str(number), runner="inline")
        assert {row["town"] for _, row in result} == set(names)
        assert result.summary["steps"][1]["map"]["reused"] == reused


@pytest.fixture(scope="module")
def cluster(common_cluster):
    with Cluster(common_cluster.path) as cluster:
        yield cluster


@pytest.mark.core_only
def test_cluster_job_with_list_inputs_leaves_only_its_output(cluster):
    check_sales(output="/sales", runner="cluster", cluster=cluster.config.path)
    wait_until(
        lambda: all(path.startswith("/sales/") for path in cluster.store.list("/")), "the cleanup"
    )


def test_task_of_job_with_list_input_can_be_replayed(cluster):
    handle = cluster.submit(Job("again", reducer=sum, reducers="auto"), [5, 6])
    handle.wait()
    pairs = replay(cluster.store, of_reply(handle.record()), parse_task("reduce-00000"))
    assert list(pairs) == [(0, 5), (1, 6)]
    handle.remove(output=True)
    assert not list(cluster.store.list("/_jobs/"))


def test_replayed_items_of_a_dataset_have_no_key(cluster):
    job = Dataset.from_items([5, ("six", 6)], per_task=2).to_job("keyless", format="pickle")
    handle = cluster.submit(job, output="/keyless")
    handle.wait()
    pairs = replay(cluster.store, of_reply(handle.record()), parse_task("map-00000"))
    assert list(pairs) == [(None, 5), ("six", 6)]
    handle.remove(output=True)


def test_replayed_shuffle_uses_reducer_count_of_original_run(cluster):
    def fail_at_end(numbers):
        raise ValueError(f"received {len(numbers)} numbers")

    # The job's input is large enough for two reducers, but the output of the shuffle's first pass
    # is not.
    text = "".join(f"{number:15000}\n" for number in range(100))
    files.write(cluster.store, "/padded", io.BytesIO(text.encode()))
    shuffled = Dataset.read("/padded").map(int).shuffle().map_batches(fail_at_end, size=100)
    handle = cluster.submit(shuffled.to_job("shuffled", max_attempts=1), output="/shuffled")
    handle.wait()
    counts = []
    for task in "2/reduce-0", "2/reduce-1":
        with pytest.raises(ValueError, match="received") as caught:
            list(replay(cluster.store, of_reply(handle.record()), parse_task(task)))
        counts.append(int(str(caught.value).split()[1]))
    assert sum(counts) == 100
    handle.remove(output=True)
    files.remove(cluster.store, "/padded")


def test_output_written_to_store_keys_is_readable_with_get(cluster):
    cluster.store.multi_put({"square:2": b"old", "square:other": b"stays"})
    job = Job("squares", mapper=lambda number: [(number, {"is": number**2})])
    handle = cluster.submit(job, Items(range(3000), 1000), output="keys:square:")
    result = handle.results()
    assert len(result) == 3000
    found = cluster.store.multi_get([f"square:{number}" for number in range(3000)])
    assert {key: [*map(json.loads, one.values)] for key, one in found.items()} == {
        f"square:{number}": [{"is": number**2}] for number in range(3000)
    }
    assert cluster.store.get("square:other").value == b"stays"
    with pytest.raises(JobError, match="keys of the store, not files"):
        list(result)
    with pytest.raises(JobError, match="not deleted with the job"):
        handle.remove(output=True)
    run = handle.record()["run"]
    handle.remove()
    wait_until(lambda: not list(files.chunks_of(cluster.store, run)), "the sweep")
    assert not list(cluster.store.list(f"job:{run}"))
