"""Every runner writes the same bytes as the sequential reference, and leaves no other files."""

import io
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from dynamo import config
from dynamo import files as store_files
from dynamo.net.client import Client
from mapreduce import JOB_INPUTS, Cluster, Dataset, Input, Job, Mapper, Reducer, Step
from mapreduce.cluster.launch.ports import free_ports
from mapreduce.data.outputs import open_output
from mapreduce.errors import JobError, JobFailed
from mapreduce.job import Runner
from tests.mapreduce.conformance import pipelines, sequential, traces
from tests.mapreduce.conformance.checks import check, check_here, content, inputs_under
from tests.mapreduce.conformance.jobs import BATTERY, ON_CLUSTER, ON_LOCAL
from tests.mapreduce.conformance.jobs.common import Case, Sum, Words
from tests.mapreduce.conformance.jobs.orders import TEXT, Swap, Unswap
from tests.support.running import running
from tests.support.waiting import wait_until

# The inline and local runners --------------------------------------------------------------------


@pytest.mark.guarantee("the runner inline")
@pytest.mark.max_cases(slow=10)
@pytest.mark.parametrize(
    "case",
    [
        case if case in ON_CLUSTER else pytest.param(case, marks=pytest.mark.slow)
        for case in BATTERY
    ],
    ids=lambda case: case.name,
)
def test_inline_runner_output_matches_sequential_evaluation(case: Case, tmp_path: Path) -> None:
    check_here(case, tmp_path, "inline")


@pytest.mark.core_only
@pytest.mark.guarantee("the runner local")
@pytest.mark.max_cases(slow=10)
@pytest.mark.parametrize(
    "case",
    [*ON_LOCAL[:1], *(pytest.param(case, marks=pytest.mark.slow) for case in ON_LOCAL[1:])],
    ids=lambda case: case.name,
)
def test_local_runner_output_matches_sequential_evaluation(case: Case, tmp_path: Path) -> None:
    check_here(case, tmp_path, "local")


# The cluster runner ------------------------------------------------------------------------------

INI = """
[cluster]
trusted_network = yes
name = battery
fsync = no
data = data

[node n1]
address = 127.0.0.1:{}

[node n2]
address = 127.0.0.1:{}

[master m1]
address = 127.0.0.1:{}

[worker w1]
node = n1
slots = 2

[worker w2]
node = n2
slots = 1
"""


@pytest.fixture(scope="module")
def ini(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    path = tmp_path_factory.mktemp("cluster") / "cluster.ini"
    path.write_text(INI.format(*free_ports(3)))
    with running(config.load(path)):
        yield path


@pytest.fixture(scope="module")
def store(ini: Path) -> Iterator[Client]:
    with Client(list(config.load(ini).node_addresses.values())) as client:
        yield client


@pytest.mark.max_cases(slow=7)
@pytest.mark.core_only
@pytest.mark.guarantee("the runner cluster")
@pytest.mark.slow
@pytest.mark.parametrize("case", ON_CLUSTER, ids=lambda case: case.name)
def test_cluster_output_matches_sequential_evaluation(case: Case, ini: Path, store: Client) -> None:
    folder = "/" + case.name.replace(" ", "-").replace(",", "")
    for path in case.files:
        store_files.write(store, f"{folder}/given/{path}", io.BytesIO(content(case, path)))
    before = set(store.list(""))
    out = f"{folder}/out"
    result = case.job.run(
        *inputs_under(f"{folder}/given", case), output=out, runner="cluster", cluster=ini
    )
    output = open_output("store", out, store)
    written = {name: b"".join(output.read(name)) for name in output.files() if name != "_SUCCESS"}
    check(case, result, written)
    for path in store_files.paths_under(store, out):
        store_files.remove(store, path, purge=True)

    def left() -> list[str]:
        found = set(store.list("")) - before
        return [key for key in found if not key.startswith("job:")]

    # The master reports the job's success before it deletes the temporary keys.
    wait_until(lambda: not left(), "the run's keys to go")


@pytest.mark.core_only
@pytest.mark.slow
def test_pipelines_run_on_a_cluster(ini: Path, store: Client) -> None:
    store_files.write(store, "/lines", io.BytesIO(pipelines.TEXT))
    for pipeline in pipelines.PIPELINES:
        pipelines.check(pipeline, "/lines", f"/{pipeline.name}", runner="cluster", cluster=ini)
    pipelines.check_actions("/lines", runner="cluster", cluster=ini)
    pipelines.check_cleaning("/lines", "/cleaned", cluster=ini)
    counts = Dataset.read("/lines").flat_map(str.split).count_by()
    counts.persist(runner="cluster", cluster=ini).write("keys:count-")
    assert store.get("count-w7").value == b"%d" % pipelines.COUNTS["w7"]


@pytest.mark.core_only
@pytest.mark.slow
def test_cluster_overwrite_replaces_only_job_output_and_only_on_success(
    ini: Path, tmp_path: Path
) -> None:
    with Cluster(ini) as cluster:
        first = cluster.submit(Dataset.range(2).to_job("first"), output="/again")
        first.results()
        with pytest.raises(JobFailed):
            Dataset.range(1).map(len).write("/again", overwrite=True, cluster=cluster)
        assert Dataset.read("/again").collect(cluster=cluster) == ["0", "1"]
        Dataset.range(1).write("/again", overwrite=True, cluster=cluster)
        first.remove(output=True)
        assert Dataset.read("/again").take(5, cluster=cluster) == ["0"]
        store_files.write(cluster.store, "/again/notes.txt", io.BytesIO(b"mine"))
        with pytest.raises(JobError, match=r"notes\.txt"):
            Dataset.range(1).write("/again", overwrite=True, cluster=cluster)
        with pytest.raises(JobError) as missing:
            Dataset.read(tmp_path).count(cluster=cluster)
        assert "relative path" in str(missing.value)


@pytest.mark.core_only
@pytest.mark.slow
def test_cluster_tasks_do_not_see_state_changed_by_earlier_tasks(ini: Path, store: Client) -> None:
    """`test_task_isolation.py` checks task isolation for the inline and local runners."""
    store_files.write(store, "/traces", io.BytesIO(traces.TEXT))
    traces.check_job("/traces", runner="cluster", cluster=ini)


@pytest.mark.slow
def test_job_status_lists_steps_that_run_in_parallel(ini: Path, tmp_path: Path) -> None:
    class Held(Mapper):
        def setup(self):
            while not (tmp_path / "go").exists():
                time.sleep(0.01)

    left, right = Step(mapper=Held), Step(mapper=Held, inputs=JOB_INPUTS)
    job = Job("fork", steps=[left, right, Step(reducer="sum", inputs=[left, right])])
    with Cluster(ini) as cluster:
        handle = cluster.submit(job, "range:2")
        try:
            wait_until(lambda: handle.status().parallel, "the second step to start")
            assert [status.step for status in handle.status().parallel] == [2]
        finally:
            (tmp_path / "go").touch()
        assert list(handle.results()) == [(0, 0), (1, 2)]


class FirstAndLastKey(Reducer):
    """A reducer that emits the first and last key of its partition."""

    def setup(self):
        self.keys = []

    def reduce(self, key, values):
        self.keys = [*self.keys[:1], key]

    def cleanup(self):
        yield tuple(self.keys), None


@pytest.mark.slow
def test_total_order_has_same_partition_boundaries_on_every_runner(
    ini: Path, store: Client, tmp_path: Path
) -> None:
    lines = [f"{number * 7919 % 50_021:05d} {'x' * (number % 90)}" for number in range(50_000)]
    content = "\n".join([*lines, *["25000"] * 30_000]).encode()
    (tmp_path / "lines").write_bytes(content)
    store_files.write(store, "/ordered/lines", io.BytesIO(content))
    job = Job(
        "ordered",
        mapper=Words,
        reducer=FirstAndLastKey,
        total_order=True,
        reducers=5,
        split_bytes=700_000,
    )
    given = {"inline": tmp_path / "lines", "local": tmp_path / "lines", "cluster": "/ordered/lines"}
    results = [job.run(path, runner=runner, cluster=ini) for runner, path in given.items()]
    here, local, there = ([ends for ends, _ in result] for result in results)
    assert here == local == there
    assert len(set(here)) == 5
    told = [result.summary["steps"][0]["sample"]["heavy_keys"] for result in results]
    assert told[0] == told[1] == told[2]
    assert [heavy["key"] for heavy in told[0]] == ["'25000'"]


# Using one job's result as the next job's input --------------------------------------------------

COUNT = Job("count", mapper=Words, reducer=Sum, reducers=2, split_bytes=100)
MOST = Job("most", mapper=Swap, reducer=Unswap, descending=True)


@pytest.mark.slow
@pytest.mark.parametrize("runner", ["inline", "local"])
def test_job_result_can_be_input_of_next_job(runner: Runner, tmp_path: Path) -> None:
    given = tmp_path / "given"
    given.write_bytes(TEXT)
    check_chain(given, runner=runner)


@pytest.mark.core_only
@pytest.mark.slow
def test_job_result_can_be_input_of_next_job_on_a_cluster(ini: Path, store: Client) -> None:
    store_files.write(store, "/chained", io.BytesIO(TEXT))
    check_chain("/chained", runner="cluster", cluster=ini)


def check_chain(given: str | Path, **options: Any) -> None:
    counted = COUNT.run(given, **options)
    most = MOST.run(counted, **options)
    [text] = sequential.read(COUNT, [Input("in")], {"in": TEXT})
    counts = [pair for part in sequential.evaluate(COUNT, [text]).main for pair in part]
    assert list(most) == sequential.evaluate(MOST, [sequential.LoadedInput({"": counts})]).main[0]
