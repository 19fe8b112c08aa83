"""Real tasks share a limit. A busy machine only delays calls, so the tests check lower bounds."""

import asyncio
import multiprocessing
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from mapreduce import Cluster, Dataset, RateLimit, end_processes, per_process
from mapreduce.engine.plan.task_errors import FinalError
from mapreduce.errors import JobFailed
from mapreduce.features.rate_limits.schedule import LATE_S
from tests.support.spark import needs_spark, stop_java
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def _in_new_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def callers(limit):
    def call(_):
        with limit:
            return time.monotonic()

    async def await_call(_):
        async with limit:
            return time.monotonic()

    return call, await_call


def are_spaced(began, times, rate):
    return all(at - began >= index / rate - LATE_S for index, at in enumerate(sorted(times)))


@pytest.fixture(params=["inline", "local", "cluster"])
def options(request, common_cluster):
    if request.param != "cluster":
        yield {"runner": request.param}
        return
    with Cluster(common_cluster.path) as cluster:
        yield {"cluster": cluster}


def test_tasks_steps_and_actions_share_a_limit(options):
    call, await_call = callers(RateLimit(20))
    items = Dataset.range(16, per_task=4)
    actions = items.map(call), items.map(await_call)
    began = time.monotonic()
    with ThreadPoolExecutor() as pool:
        first, second = pool.map(lambda action: action.collect(**options), actions)
    times = first + second
    assert len(times) == 32
    assert are_spaced(began, times, 20)
    assert max(times) - min(times) > 1


def test_local_tasks_take_their_turns_from_the_cluster_that_the_program_awaits(common_cluster):
    call, _ = callers(RateLimit(1, per_s=0.3))
    began_path, done_path = Path("began").absolute(), Path("done").absolute()

    def call_until_done(_):
        while not done_path.exists():
            yield call(_)
            began_path.touch()

    with Cluster(common_cluster.path) as cluster, ThreadPoolExecutor() as pool:
        action = pool.submit(Dataset.range(1).flat_map(call_until_done).collect, cluster=cluster)
        try:
            wait_until(began_path.exists, "a call on the cluster")
            began = time.monotonic()
            local = Dataset.range(12, per_task=6).map(call).collect()
        finally:
            done_path.touch()
        remote = [at for at in action.result() if at > began]
    assert are_spaced(began - 0.3, local + remote, 1 / 0.3)


def test_threads_and_event_loops_share_a_limit_outside_of_jobs():
    call, await_call = callers(RateLimit(50))

    async def gathered():
        return await asyncio.gather(*map(await_call, range(5)))

    began = time.monotonic()
    with ThreadPoolExecutor(4) as pool:
        of_threads = pool.map(call, range(10))
        times = [*asyncio.run(gathered()), *asyncio.run(gathered()), *of_threads]
    assert are_spaced(began, times, 50)


def test_calls_that_queue_at_an_inner_limit_keep_to_the_outer_one():
    total, hosts = RateLimit(40), {"fast": RateLimit(1000), "slow": RateLimit(5)}

    async def call(host):
        async with hosts[host], total:
            return time.monotonic()

    async def gathered():
        return await asyncio.gather(*map(call, ["fast"] * 40 + ["slow"] * 6))

    began = time.monotonic()
    slow = asyncio.run(gathered())[41:]
    assert are_spaced(began + 1, slow, 5)


def test_waiting_does_not_count_for_the_time_limit_but_a_hanging_call_does(capsys):
    limit = RateLimit(1, per_s=2)
    call, _ = callers(limit)
    result = Dataset.range(4, per_task=4).map(call).write("out", time_limit_s=5, max_attempts=1)
    assert result.counters["rate_limit_waited_ms"] > 5000
    assert "rate limits: calls waited" in capsys.readouterr().err

    def hang(_):
        with limit:
            threading.Event().wait()

    with pytest.raises(JobFailed, match="time limit"):
        Dataset.range(1).map(hang).collect(time_limit_s=1, max_attempts=1)


def test_a_task_may_import_a_limit_but_not_create_one(tmp_path, monkeypatch):
    (tmp_path / "lazily.py").write_text("import mapreduce\nlimit = mapreduce.RateLimit(20)")
    monkeypatch.syspath_prepend(tmp_path)

    def call(_):
        with __import__("lazily").limit:
            return time.monotonic()

    times = Dataset.range(12, per_task=1).map(call).collect(processes=2)
    assert max(times) - min(times) > 0.3
    for runner, error in ("inline", FinalError), ("local", JobFailed):
        creating = Dataset.range(1).map(lambda _: RateLimit(1), on_error="reject")
        with pytest.raises(error, match="create it beforehand"):
            creating.collect(runner=runner)


def test_a_spawned_process_of_a_task_is_refused():
    limit = RateLimit(20)

    def spawn(_):
        with multiprocessing.get_context("spawn").Pool(1) as pool:
            pool.apply(RateLimit.__enter__, (limit,))

    with pytest.raises(JobFailed, match="use threads"):
        Dataset.range(1).map(spawn, on_error="reject").collect()


def test_a_kept_client_gets_the_programs_new_limit():
    def interval_s(limit):
        client = per_process(keep=True)(lambda: {"limit": limit})
        return Dataset.range(1).map(lambda _: client()["limit"]._interval_s).collect(processes=1)

    try:
        assert interval_s(RateLimit(20)) < interval_s(RateLimit(5))
    finally:
        end_processes()


def test_a_kept_client_may_use_another_class_named_rate_limit():
    limit = type("RateLimit", (), {"calls": 3})()
    client = per_process(keep=True)(lambda: {"limit": limit})
    try:
        assert Dataset.range(1).map(lambda _: client()["limit"].calls).collect() == [3]
    finally:
        end_processes()


def test_another_limit_and_rate_keep_reuse():
    def run(limit):
        def call(number):
            with limit, Path("calls").open("a") as file:
                return number * file.write("x")

        return Dataset.range(3).map(call).collect(reuse=True, processes=1)

    assert run(RateLimit(100)) == run(RateLimit(200)) == [0, 1, 2]
    assert Path("calls").read_text() == "xxx"


@needs_spark
@pytest.mark.long
def test_spark_divides_the_rate():
    call, _ = callers(RateLimit(10))
    try:
        times = Dataset.range(40, per_task=20).map(call).collect(runner="spark")
    finally:
        stop_java()
    assert max(times) - min(times) > 3.5
