"""The checks of the MapReduce lab in MIT's course 6.824 (6.5840), run on a real cluster.

See docs/origins/coordinator.md. The job files are in tests/integration/mit_6824/. All jobs run
concurrently, so their tasks wait for slots as well as for marker files.
"""

import contextlib
import io
import itertools
import random
import runpy
import subprocess
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from dynamo import files
from dynamo.cli.mapreduce import main as mapreduce_main
from dynamo.cli.options import open_master
from dynamo.errors import DynamoError
from dynamo.markers import PUBLISHING
from mapreduce.errors import JobError
from tests.cli.pages import assert_prints, blocks, commands
from tests.integration.job_cluster import HeldJob, JobCluster
from tests.support import lengths
from tests.support.paths import ROOT
from tests.support.waiting import wait_until

LABORATORY = Path(__file__).parent / "mit_6824"
WORDS = ["whale", "ocean", "ships", "stars", "waves", "storm", "calms", "depth", "light", "crews"]
SLOTS = 3
FEW_RETRIES_SEED = 1894
"""A seed for crash.py that causes exits and stalls in both phases, but few retries.

With four map and four reduce tasks, no task needs more than two attempts.
"""


def random_books(books: int, lines: int) -> dict[str, str]:
    """Return random books by path. All have the same size, so each becomes one input split."""
    dice = random.Random(6824)
    sizes = [(f"/shelf/{number}.txt", lines) for number in range(books)]
    return {
        p: "".join(" ".join(dice.choices(WORDS, k=9)) + "\n" for _ in range(n)) for p, n in sizes
    }


BOOKS = random_books(8, 40)


class Laboratory:
    """Uploads books to a cluster and runs the lab's job files on them."""

    def __init__(self, cluster: JobCluster, folder: Path, books: dict[str, str]) -> None:
        self.cluster, self._folder, self._books = cluster, folder, books
        for path, text in books.items():
            files.write(cluster.store, path, io.BytesIO(text.encode()))

    def begin(self, source: Path, name: str = "", **fields: object) -> HeldJob:
        """Start the job in `source` on all books, with one map task per book."""
        name = name or source.stem
        marks = self._folder / name
        marks.mkdir()
        size_bytes = len(next(iter(self._books.values())))
        plain = {"inputs": ("/shelf/*",), "split_bytes": size_bytes, "backups": True}
        given = plain | {"code_text": source.read_bytes()} | fields
        return HeldJob(self.cluster, marks, name, **given)


@pytest.fixture(scope="module")
def jobs(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, HeldJob]]:
    """A running job for each of the lab's programs, keyed by name."""
    cluster = JobCluster(tmp_path_factory.mktemp("cluster"), SLOTS, masters=1)
    cluster.processes.has_hash_seeds = True
    with cluster:
        laboratory = Laboratory(cluster, tmp_path_factory.mktemp("marks"), BOOKS)
        several = SLOTS + 1  # more tasks than one worker has slots
        yield {
            job.name: job
            for job in (
                laboratory.begin(LABORATORY / "jobcount.py", input_format="whole", reducers=1),
                laboratory.begin(
                    LABORATORY / "crash.py",
                    inputs=("/shelf/[0-3].txt",),
                    input_format="whole",
                    reducers=4,
                    max_attempts=100,
                    time_limit_s=1.0,
                    params=crash_params(FEW_RETRIES_SEED, stall_s=1000),
                ),
                laboratory.begin(
                    LABORATORY / "mtiming.py",
                    inputs=("/shelf/[0-3].txt",),
                    input_format="whole",
                    reducers=1,
                ),
                laboratory.begin(
                    LABORATORY / "rtiming.py",
                    inputs=("/shelf/0.txt",),
                    input_format="whole",
                    reducers=several,
                ),
                laboratory.begin(LABORATORY / "early_exit.py"),
                laboratory.begin(ROOT / "examples" / "wordcount.py"),
                laboratory.begin(LABORATORY / "indexer.py"),
                laboratory.begin(LABORATORY / "partition.py"),
            )
        }
        for record in cluster.master.jobs():
            if record["state"] == "running":
                with contextlib.suppress(JobError):  # the job may have just ended
                    cluster.master.kill_job(record["name"])


def crash_params(seed: int, stall_s: float, victim: str = "task") -> dict[str, str]:
    return {"seed": str(seed), "stall_s": str(stall_s), "victim": victim}


def lines_of(job: HeldJob) -> list[str]:
    """Wait for the job to succeed, and return its sorted output lines."""
    await_job(job)
    assert job.record()["state"] == "succeeded", job.record()["error"]
    parts = [data for name, data in job.output().items() if name.startswith("part-")]
    assert all(not data or data.endswith(b"\n") for data in parts)
    return sorted(line.decode() for data in parts for line in data.split(b"\n")[:-1])


def sequential(source: Path, books: dict[str, str], whole: bool = False) -> list[str]:
    """Return the expected output lines by running the mapper and reducer in a plain loop."""
    program = runpy.run_path(str(source))
    mapper, reducer = program["MyMapper"](), program["MyReducer"]()
    gathered = defaultdict(list)
    for path, text in books.items():
        mapper.context = SimpleNamespace(input=path)
        for record in [(path, text)] if whole else enumerate(text.splitlines()):
            for key, value in mapper.map(*record):
                gathered[key].append(value)
    pairs = (pair for key, values in gathered.items() for pair in reducer.reduce(key, values))
    return sorted(f"{key}\t{value}" for key, value in pairs)


# Comparison with a sequential run ----------------------------------------------------------------


@pytest.mark.long
@pytest.mark.parametrize(
    "source",
    [ROOT / "examples" / "wordcount.py", LABORATORY / "indexer.py", LABORATORY / "partition.py"],
    ids=lambda source: source.stem,
)
def test_cluster_output_matches_a_sequential_run(jobs: dict[str, HeldJob], source: Path) -> None:
    """The `partition` job uses Python's `hash`, and each worker starts with a different hash seed.

    All values of a key must still reach the same reducer.
    """
    assert lines_of(jobs[source.stem]) == sequential(source, BOOKS)


# Parallel execution ------------------------------------------------------------------------------


@pytest.mark.long
def test_map_tasks_run_concurrently_on_several_workers(jobs: dict[str, HeldJob]) -> None:
    seen = [line.split("\t") for line in lines_of(jobs["mtiming"])]
    assert len(seen) >= 2
    assert all(worker.startswith("worker-") and int(count) >= 2 for worker, count in seen)


@pytest.mark.long
def test_reduce_tasks_run_concurrently_on_several_workers(jobs: dict[str, HeldJob]) -> None:
    seen = [line.split("\t") for line in lines_of(jobs["rtiming"])]
    assert [letter for letter, _ in seen] == list("abcdefghij")
    assert all(int(count) >= 2 for _, count in seen)


# Number of task attempts -------------------------------------------------------------------------


@pytest.mark.long
def test_slow_map_tasks_run_exactly_once_if_nothing_fails(
    jobs: dict[str, HeldJob],
) -> None:
    """Map tasks take up to five seconds, and backup attempts are enabled as they are by default."""
    job = jobs["jobcount"]
    assert job.spec.backups
    assert lines_of(job) == ["maps\t8"]
    assert {task.task: len(task.attempts) for task in job.past_tasks() if "map" in task.task} == {
        f"map-{number:05}": 1 for number in range(8)
    }


@pytest.mark.long
@pytest.mark.systems
def test_jobcount_commands_on_the_coordinator_page_print_the_documented_output(
    jobs: dict[str, HeldJob], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    page = (ROOT / "docs/origins/coordinator.md").read_text("utf-8")
    [run] = [text for language, text in blocks(page) if language == "console"]
    (make, _), *others = commands(run.replace("/tmp/marks", str(tmp_path / "marks")))
    subprocess.run(make, check=True)
    monkeypatch.chdir(ROOT)
    monkeypatch.setenv("DYNAMO_CONFIG", str(jobs["jobcount"].cluster.config.path))
    for (_, *arguments), expected in others:
        assert_prints(CliRunner().invoke(mapreduce_main, arguments), expected)


# Job completion ----------------------------------------------------------------------------------


@pytest.mark.long
def test_output_is_final_as_soon_as_the_job_is_reported_finished(jobs: dict[str, HeldJob]) -> None:
    job = jobs["early_exit"]
    wait_until(lambda: job.record()["reduce"]["done"] > 0, "the reduces that are quick")
    with ThreadPoolExecutor() as observers:
        seen = [
            observers.submit(observed, job, ended)
            for ended in (await_job, poll_status, poll_success_file)
        ]
        assert job.record()["state"] == "running"
        assert job.output() == {}
        assert not any(future.done() for future in seen)
        (Path(job.spec.params["folder"]) / "open").touch()
    output = job.output()
    assert all(future.result() == output for future in seen)
    assert lines_of(job) == sequential(ROOT / "examples" / "wordcount.py", BOOKS)


def observed(job: HeldJob, until_the_end: Callable[[HeldJob], None]) -> dict[str, bytes]:
    """Return the job's output as soon as `until_the_end` returns.

    The `_PUBLISHING` marker is ignored, because it may briefly coexist with `_SUCCESS`.
    """
    until_the_end(job)
    return job.output(without=PUBLISHING)


def await_job(job: HeldJob) -> None:
    with contextlib.closing(open_master(job.cluster.config)) as master:
        while master.await_job(job.name, 0.5)["state"] == "running":
            pass


def poll_status(job: HeldJob) -> None:
    with contextlib.closing(open_master(job.cluster.config)) as master:
        wait_until(lambda: master.job_status(job.name)["ended_at"], "the end")


def poll_success_file(job: HeldJob) -> None:
    success = f"{job.spec.output}/_SUCCESS"
    wait_until(lambda: files.paths_under(job.cluster.store, success), success)


# Tasks that exit or stall ------------------------------------------------------------------------


@pytest.mark.long
def test_tasks_that_exit_or_stall_at_random_do_not_change_the_output(
    jobs: dict[str, HeldJob],
) -> None:
    job = jobs["crash"]
    books = {path: BOOKS[path] for path in list(BOOKS)[:4]}
    assert lines_of(job) == expected_crash_output(books)
    assert outcome_counts(job).keys() == set(
        itertools.product(("map", "reduce"), ("exit", "stall", "go on"))
    )


def outcome_counts(job: HeldJob) -> Counter[tuple[str, str]]:
    """Count the outcomes that crash.py recorded, by (phase, outcome)."""
    marks = [path.name for path in Path(job.spec.params["folder"]).iterdir()]
    return Counter((mark.partition("-")[0], mark.split(maxsplit=4)[-1]) for mark in marks)


def expected_crash_output(books: dict[str, str]) -> list[str]:
    """Return the output lines that crash.py must produce."""
    sizes = {
        "a": sorted(books),
        "b": sorted(str(len(path)) for path in books),
        "c": sorted(str(len(text)) for text in books.values()),
        "d": ["xyzzy"] * len(books),
    }
    return [f"{key}\t{' '.join(values)}" for key, values in sizes.items()]


# Full-size runs ----------------------------------------------------------------------------------


@pytest.fixture
def idle_cluster(tmp_path: Path) -> Iterator[JobCluster]:
    """An idle cluster with one slot per worker, as in the lab."""
    (tmp_path / "cluster").mkdir()
    with JobCluster(tmp_path / "cluster") as cluster:
        yield cluster


@pytest.mark.systems
@pytest.mark.parametrize(
    "source",
    lengths.first([LABORATORY / "indexer.py", ROOT / "examples" / "wordcount.py"], in_ci=0),
    ids=lambda source: source.stem,
)
def test_large_input_with_ten_reducers_matches_a_sequential_run(
    idle_cluster: JobCluster, tmp_path: Path, source: Path
) -> None:
    books = random_books(8, 20_000)
    job = Laboratory(idle_cluster, tmp_path, books).begin(source, reducers=10)
    assert lines_of(job) == sequential(source, books)


@pytest.mark.long
@pytest.mark.systems
def test_map_tasks_run_exactly_once_when_they_queue_for_slots(
    idle_cluster: JobCluster, tmp_path: Path
) -> None:
    laboratory = Laboratory(idle_cluster, tmp_path, BOOKS)
    for number in range(3):
        given = {"input_format": "whole", "reducers": 1}
        job = laboratory.begin(LABORATORY / "jobcount.py", f"jobcount-{number}", **given)
        assert lines_of(job) == ["maps\t8"]


@pytest.mark.long
@pytest.mark.systems
@pytest.mark.parametrize("victim", lengths.first(["worker", "task"], in_ci=1))
@pytest.mark.parametrize("seed", lengths.first([1, 2], in_ci=1))
def test_output_is_correct_despite_crashes_and_ten_second_stalls(
    idle_cluster: JobCluster, tmp_path: Path, seed: int, victim: str
) -> None:
    """Killed workers are restarted every second, as in MIT's test suite."""
    workers = [idle_cluster.process("worker", one.name) for one in idle_cluster.config.workers]
    job = Laboratory(idle_cluster, tmp_path, BOOKS).begin(
        LABORATORY / "crash.py",
        input_format="whole",
        reducers=10,
        max_attempts=100,
        params=crash_params(seed, stall_s=10, victim=victim),
    )
    while job.record()["state"] == "running":
        with contextlib.suppress(DynamoError):  # a worker may be killed during its startup
            idle_cluster.start()
        time.sleep(1.0)
    assert lines_of(job) == expected_crash_output(BOOKS)
    assert outcome_counts(job)["map", "exit"] > 0
    assert all(one.alive for one in workers) == (victim == "task")
