"""Jobs on a Spark cluster whose workers share only S3 with the driver, under a `SparkSession`."""

import contextlib
import gc
import ipaddress
import os
import pwd
import re
import sqlite3
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import psutil
import pytest

from mapreduce import Dataset, Items, Job, Mapper, Step
from mapreduce.errors import JobFailed
from mapreduce.runners.spark import context, jobs
from mapreduce.runners.spark.local_folders import SCRATCH
from tests.integration import random_keys
from tests.mapreduce import s3
from tests.mapreduce.conformance import checks, pipelines
from tests.mapreduce.conformance.jobs import BATTERY
from tests.mapreduce.runners.spark.remote_cluster import names_in, output_in, remote_workers
from tests.support import lengths
from tests.support.spark import QUICK_JAVA, Standalone, needs_spark, stop_java
from tests.support.waiting import DEADLINE_S, FOREVER_S, stall, wait_until

pytestmark = [pytest.mark.long, pytest.mark.timeout(600), needs_spark]

MAX_RESULT_BYTES = 4 << 20
NUMBERS = Dataset.range(6, per_task=3)
ON_SPARK: dict[str, Any] = {"runner": "spark"}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Standalone]:
    with remote_workers(tmp_path_factory.mktemp("spark")) as cluster:
        yield cluster


@pytest.fixture(scope="module", autouse=True)
def session(cluster: Standalone) -> Iterator[Any]:
    from pyspark.sql import SparkSession

    settings = {
        "spark.ui.enabled": "false",
        "spark.speculation": "false",
        "spark.driver.maxResultSize": str(MAX_RESULT_BYTES),
        "spark.locality.wait": "0",
    }
    with pytest.MonkeyPatch.context() as patch:
        for name, value in {**QUICK_JAVA, "SPARK_LOCAL_IP": "127.0.0.1"}.items():
            patch.setenv(name, value)
        with context.opened(context.DEFAULTS, cluster.url, settings) as spark:
            yield SparkSession(spark)
    SparkSession._instantiatedSession = SparkSession._activeSession = None
    stop_java()


@pytest.fixture
def scratch(session: Any) -> Iterator[str]:
    """Set the scratch URL, and check that the jobs delete their own files there, and no other."""
    url = s3.new_folder()
    s3.client().pipe_file(f"{url}/mine", b"mine")
    session.conf.set(SCRATCH, url)
    yield url
    session.conf.unset(SCRATCH)
    gc.collect()
    wait_until(lambda: names_in(url) == ["mine"], "the jobs' files to be deleted")


@pytest.fixture(scope="module")
def lines() -> str:
    s3.client().pipe_file(url := f"{s3.new_folder()}/lines", pipelines.TEXT)
    return url


def test_executors_have_another_account_and_disk_and_all_ports_are_on_loopback(cluster, tmp_path):
    seen = NUMBERS.map(lambda _: (os.getuid(), tmp_path.exists())).collect(**ON_SPARK)
    assert set(seen) == {(pwd.getpwnam("nobody").pw_uid, False)}
    processes = psutil.Process().children(recursive=True)
    assert {cluster.master, *cluster.workers} <= set(processes)
    pids = {process.pid for process in processes}
    sockets = (s for s in psutil.net_connections() if s.pid in pids and s.status == "LISTEN")
    addresses = {ipaddress.ip_address(s.laddr.ip.removeprefix("::ffff:")) for s in sockets}
    assert {address.is_loopback for address in addresses} == {True}


# Actions -----------------------------------------------------------------------------------------


def test_actions_return_their_results_through_spark(lines, capsys):
    rows = Dataset.from_items([{"n": n} for n in range(6)], per_task=3)
    assert NUMBERS.count(**ON_SPARK) == 6
    assert NUMBERS.take(4, **ON_SPARK) == [0, 1, 2, 3]
    assert NUMBERS.sort(lambda n: -n, reducers=2).collect(**ON_SPARK) == [5, 4, 3, 2, 1, 0]
    assert NUMBERS.sum(**ON_SPARK) == 15
    assert NUMBERS.reduce(max, **ON_SPARK) == 5
    assert list(NUMBERS.iter_batches(4, **ON_SPARK)) == [[0, 1, 2, 3], [4, 5]]
    assert rows.to_arrow(**ON_SPARK).to_pydict() == {"n": list(range(6))}
    assert rows.to_pandas(**ON_SPARK)["n"].tolist() == list(range(6))
    assert rows.schema(**ON_SPARK).names == ["n"]
    rows.show(1, **ON_SPARK)
    assert capsys.readouterr().out.split()[:2] == ["n", "0"]
    with contextlib.closing(sqlite3.connect(":memory:")) as database:
        database.execute("create table numbers (n integer)")
        assert rows.write_database(database, "numbers", **ON_SPARK) == 6
    counts = Dataset.read(lines).flat_map(str.split).count_by().collect(**ON_SPARK)
    assert dict(counts) == pipelines.COUNTS


def test_job_without_output_returns_its_named_outputs_too():
    class Notes(Mapper):
        def map(self, key, word):
            self.context.emit(word, len(word), to="notes")
            yield word, 1

    job = Job("notes", mapper=Notes, reducer="sum", reducers=2, outputs={"notes": "text"})
    result = job.run(Items(["to", "be", "to"]), **ON_SPARK)
    assert dict(result) == {"to": 2, "be": 1}
    notes = sorted(Path(result.output).glob("notes-m-*"))
    assert "".join(map(Path.read_text, notes)) == "to\t2\nbe\t2\nto\t2\n"


def noise(size_bytes: int) -> Dataset[bytes]:
    """Return a dataset of two tasks that each produce this many bytes."""
    return Dataset.range(2, per_task=1).map(lambda _: os.urandom(size_bytes))


@pytest.mark.parametrize("share", [0.7, 1.1], ids=["of all tasks", "of one task"])
def test_results_above_sparks_limit_fail_with_the_name_of_the_scratch_setting(share):
    with pytest.raises(JobFailed, match=f"too large to return through Spark: set {SCRATCH}"):
        noise(int(share * MAX_RESULT_BYTES)).collect(**ON_SPARK)


def test_job_is_cancelled_before_its_results_fill_the_drivers_memory(monkeypatch):
    limits = context.ResultLimits(job_bytes=100_000, task_bytes=MAX_RESULT_BYTES)
    monkeypatch.setattr(context, "result_limits", lambda spark: limits)
    tasks = Dataset.range(3, per_task=1)
    unfinished = tasks.map(lambda n: stall(FOREVER_S) if n == 2 else os.urandom(200_000))
    with pytest.raises(JobFailed, match=f"too large to return through Spark: set {SCRATCH}"):
        unfinished.collect(**ON_SPARK)


def test_jobs_that_need_the_drivers_disk_fail_without_retries(tmp_path):
    failed_attempts = []
    options = ON_SPARK | {"progress": lambda s: failed_attempts.append(s.map.failed_attempts)}
    pairs = NUMBERS.map(lambda n: (n, n))
    for action in NUMBERS.persist, pairs.join(pairs.reduce_by_key("sum"), broadcast=True).count:
        with pytest.raises(JobFailed, match=f"the job's temporary folder: set {SCRATCH}"):
            action(**options)
    for output in tmp_path / "out", f"file://{tmp_path}/out":
        with pytest.raises(JobFailed, match=r"can't see or write to .*/out/.*: use URLs"):
            NUMBERS.write(output, **options)
    (tmp_path / "in").write_text("a\n")
    with pytest.raises(JobFailed, match=r"/in is missing on .*: use URLs"):
        Dataset.read(tmp_path / "in").count(**options)
    assert set(failed_attempts) == {0}
    assert [path.name for path in tmp_path.iterdir()] == ["in"]


def test_scratch_url_holds_persisted_data_steps_and_large_results(scratch):
    pairs = NUMBERS.map(lambda n: (n % 2, n)).persist(**ON_SPARK)
    kept = names_in(scratch)
    assert any("part-" in name for name in kept)
    joined = pairs.join(pairs.reduce_by_key("sum"), broadcast=True)
    assert joined.collect() == [(n % 2, (n, 9 if n % 2 else 6)) for n in range(6)]
    assert list(map(len, noise(MAX_RESULT_BYTES).collect(**ON_SPARK))) == [MAX_RESULT_BYTES] * 2
    with pytest.raises(JobFailed, match="ZeroDivisionError"):
        pairs.join(pairs.reduce_by_key("sum")).map(lambda _: 1 / 0).collect()
    wait_until(lambda: names_in(scratch) == kept, "the results to be deleted")


# Steps and commits on S3 -------------------------------------------------------------------------


@pytest.fixture
def driver_requests(monkeypatch: pytest.MonkeyPatch) -> list[tuple[str, str]]:
    """Record the operation and the key of each S3 request that this process makes."""
    from aiobotocore.client import AioBaseClient

    requests = []
    call = AioBaseClient._make_api_call

    def recorded(client, operation, parameters):
        requests.append((operation, parameters.get("Key", "")))
        return call(client, operation, parameters)

    monkeypatch.setattr(AioBaseClient, "_make_api_call", recorded)
    return requests


def copies_in(requests: list[tuple[str, str]]) -> list[str]:
    return sorted(key.rpartition("/")[2] for kind, key in requests if kind == "CopyObject")


@pytest.mark.parametrize(
    "name", lengths.first(["joins", "portions", "commonest", "rounds", "retries"], in_ci=1)
)
def test_pipeline_of_several_steps_copies_only_its_final_files(
    name, lines, scratch, driver_requests
):
    [pipeline] = (pipeline for pipeline in pipelines.PIPELINES if pipeline.name == name)
    pipelines.check(pipeline, lines, out := s3.new_folder(), **ON_SPARK)
    in_output = [request for request in driver_requests if out.rpartition("/")[2] in request[1]]
    assert copies_in(in_output) == ["_SUCCESS", *output_in(out)]


def test_drivers_requests_grow_only_with_the_number_of_final_files(driver_requests):
    """This is the source of the figures in the guide; `-s` shows them."""
    totals = {}
    for files in 4, 40:
        out = s3.new_folder()
        rows = Dataset.range(files * 100, per_task=100).map(lambda n: (n, f"{n:1000}"))
        two_steps = (
            rows.reduce_by_key(max, reducers=files)
            .map_values(str.lower)
            .group_by_key(reducers=files)
        )
        for overwrite in False, True:
            driver_requests.clear()
            result = two_steps.write(out, overwrite=overwrite, **ON_SPARK)
            totals[files, overwrite] = len(driver_requests)
            copied = [name for name in copies_in(driver_requests) if name.startswith("part-")]
            kinds = Counter(kind for kind, _ in driver_requests)
            sizes = {name: len(content) for name, content in output_in(out).items()}
            print(
                files,
                overwrite,
                kinds,
                "copied",
                sum(map(sizes.get, copied)),
                "of",
                sum(sizes.values()),
            )
            assert len(result.summary["steps"]) == 2
            assert copied == sorted(result.parts * (1 + overwrite))
    assert totals[40, False] - totals[4, False] <= 36 * 5
    assert totals[40, True] - totals[4, True] <= 36 * 9


def test_steps_at_a_url_are_saved_and_restored_for_reuse(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    given = s3.new_folder()
    s3.client().pipe({f"{given}/{word}": word.encode() for word in ("a", "bb", "ccc")})

    def run(mapper):
        job = Job(
            "reused", steps=[Step(reducers=0), Step(mapper=mapper, reducers=0)], task_per_file=True
        )
        return job.run(given, output=s3.new_folder(), reuse=True, **ON_SPARK)

    assert [word for word, _ in run(lambda key, word: [(word, 1)])] == ["a", "bb", "ccc"]
    result = run(lambda key, word: [(word.upper(), 1)])
    assert [word for word, _ in result] == ["A", "BB", "CCC"]
    assert result.summary["steps"][0]["map"]["reused"] == 3


@pytest.mark.parametrize("case", BATTERY, ids=lambda case: case.name)
def test_output_on_a_spark_cluster_matches_sequential_evaluation(case):
    given, out = s3.new_folder(), s3.new_folder()
    for path in case.files:
        s3.client().pipe_file(f"{given}/{path}", checks.content(case, path))
    result = case.job.run(*checks.inputs_under(given, case), output=out, **ON_SPARK)
    checks.check(case, result, output_in(out))


def test_actions_and_cleaning_conform_on_a_spark_cluster(lines, scratch):
    pipelines.check_actions(lines, **ON_SPARK)
    pipelines.check_cleaning(lines, s3.new_folder(), **ON_SPARK)


# Failures and waiting ----------------------------------------------------------------------------


def test_failed_task_shows_the_users_traceback_and_leaves_no_process():
    def price_of(item):
        child = subprocess.Popen([sys.executable, "-c", f"import time; time.sleep({DEADLINE_S})"])
        raise Exception(f"no price from {child.pid}")

    with pytest.raises(JobFailed, match="failed in all 4 attempts") as failed:
        Dataset.range(1).map(price_of).collect(**ON_SPARK)
    assert "in price_of" in failed.value.traceback
    assert "pyspark" not in str(failed.value)
    assert not psutil.pid_exists(int(re.search(r"no price from (\d+)", str(failed.value))[1]))


def test_tasks_run_in_the_pool_that_the_program_has_chosen(session):
    from pyspark import TaskContext

    pools = NUMBERS.map(lambda _: TaskContext.get().getLocalProperty("spark.scheduler.pool"))
    session.sparkContext.setLocalProperty("spark.scheduler.pool", "urgent")
    try:
        assert pools.take(1, **ON_SPARK) == ["urgent"]
    finally:
        session.sparkContext.setLocalProperty("spark.scheduler.pool", None)


def test_job_says_that_it_waits_for_executors(session, cluster, monkeypatch):
    spark = session.sparkContext
    warnings = []
    monkeypatch.setattr(jobs, "WAITING_S", 0.1)
    monkeypatch.setattr(jobs, "warn", warnings.append)
    occupying = spark.parallelize(range(2), 2).map(lambda _: stall(FOREVER_S))

    def occupy():
        spark.setJobGroup("occupying", "occupies all cores", interruptOnCancel=True)
        occupying.collect()

    with ThreadPoolExecutor() as threads:
        threads.submit(occupy)
        try:
            wait_until(
                lambda: spark.statusTracker().getJobIdsForGroup("occupying"), "the other job"
            )
            count = threads.submit(NUMBERS.count, **ON_SPARK)
            wait_until(lambda: warnings, "the warning")
        finally:
            spark.cancelJobGroup("occupying")
        assert count.result() == 6
    assert len(warnings) == 1
    assert f"waiting for executors from {cluster.url}" in warnings[0]


REPEATABLE_KEYS = random_keys.SOURCE.replace(
    b"uuid.uuid4().hex", b'f"{self.number} {row}"'
).replace(b"os.urandom(1000)", b"b''")


@pytest.mark.parametrize(
    ("source", "rounds"),
    [
        pytest.param(random_keys.SOURCE, 2, id="random keys"),
        pytest.param(REPEATABLE_KEYS, 1, id="repeatable keys", marks=pytest.mark.long),
    ],
)
def test_killed_executors_lose_no_rows(source, rounds, cluster, capsys):
    """Half of the reducers have finished when Spark loses the output of all map tasks."""
    folder = f"/tmp/held-{rounds}"
    on_workers = cluster.on_workers(folder)
    for path in on_workers:
        path.mkdir()
        path.chmod(0o777)
    classes = {"__name__": "job_with_keys"}
    exec(source, classes)
    job = Job(
        "keys",
        mapper=classes["MyMapper"],
        reducer=classes["MyReducer"],
        reducers=random_keys.REDUCERS,
        task_per_file=True,
        params={"folder": folder, "held": "reduce"},
    )
    given, out = s3.new_folder(), s3.new_folder()
    s3.client().pipe({f"{given}/{number}": b"line\n" for number in range(2)})
    with ThreadPoolExecutor() as threads:
        running = threads.submit(job.run, given, output=out, **ON_SPARK)
        try:
            wait_until(
                lambda: running.done() or all(any(path.glob("*.held")) for path in on_workers),
                "a held reducer on each worker",
            )
            for executor in [child for worker in cluster.workers for child in worker.children()]:
                for process in executor, *executor.children(recursive=True):
                    with contextlib.suppress(psutil.NoSuchProcess):
                        process.kill()
        finally:
            for path in on_workers:
                (path / "open").touch()
        running.result()
    random_keys.check_rows(output_in(out), maps=2)
    assert capsys.readouterr().err.count("the whole step runs again") == rounds - 1
