"""A task waits for the threads that still run its code, and fails rather than lose their work."""

import asyncio
import contextlib
import os
import threading
import time
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor

import pytest

from mapreduce import Dataset, Job, Mapper
from mapreduce.engine.usercode import unjoined_threads
from mapreduce.errors import JobError


@pytest.fixture
def has_ended(monkeypatch):
    """An event that is set when a task has ended, and begins to wait for a thread."""
    event = threading.Event()
    join = threading.Thread.join

    def noticed_join(thread, timeout=None):
        if timeout == unjoined_threads._POLL_S:
            event.set()
        join(thread, timeout)

    monkeypatch.setattr(threading.Thread, "join", noticed_join)
    yield event
    event.set()


@pytest.fixture
def released(monkeypatch):
    """An event that is set after the test, for threads that outlast the wait."""
    monkeypatch.setattr(unjoined_threads, "MAX_WAIT_S", 0)
    event = threading.Event()
    yield event
    event.set()


def in_thread(work):
    threading.Thread(target=work).start()


def in_timer(work):
    threading.Timer(0, work).start()


def in_pool(work):
    has_started = threading.Event()
    pool = ThreadPoolExecutor()
    pool.submit(lambda: (has_started.set(), work()))
    has_started.wait()
    pool.shutdown(wait=False)


_setups = []
"""What `Starts.setup` calls. The functions hold events, so they can't be pickled with the job."""


class Starts(Mapper):
    def setup(self):
        _setups.pop()(self.context)


def run(start, work):
    _setups.append(lambda context: start(lambda: work(context)))
    return Job("starts", mapper=Starts, reducers=0).run("range:1", runner="inline")


@pytest.mark.slow
@pytest.mark.parametrize("start", [in_thread, in_timer, in_pool])
def test_task_waits_for_a_thread_that_counts(start, has_ended):
    result = run(start, lambda context: (has_ended.wait(), context.count("late")))
    assert result.counters["late"] == 1


@pytest.mark.slow
def test_pair_that_a_thread_emits_after_its_task_fails_the_task(has_ended):
    with pytest.raises(JobError, match=r"emitted a pair after.*join the thread"):
        run(in_thread, lambda context: (has_ended.wait(), context.emit("late", 1)))


def test_thread_that_stays_busy_fails_its_task(released):
    with pytest.raises(JobError, match=r"is still busy.*daemon=True"):
        run(in_thread, lambda context: released.wait())


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["timer", "pool"])
def test_timer_or_pool_that_stays_in_a_librarys_function_fails_its_task(kind, released):
    def start(_):
        if kind == "timer":
            threading.Timer(0, released.wait).start()
        else:
            pool = ThreadPoolExecutor()
            pool.submit(released.wait)
            pool.shutdown(wait=False)

    with pytest.raises(JobError, match="is still busy"):
        run(start, None)


def test_contexts_resources_stay_open_for_a_busy_thread(has_ended, tmp_path):
    def setup(context):
        file = context.ending.enter_context((tmp_path / "log").open("w"))
        in_thread(lambda: (has_ended.wait(), file.write("done")))

    _setups.append(setup)
    Job("starts", mapper=Starts, reducers=0).run("range:1", runner="inline")
    assert (tmp_path / "log").read_text() == "done"


@pytest.mark.slow
def test_queued_calls_never_lose_the_contexts_resources_unnoticed(released, tmp_path):
    def setup(context):
        pool = context.ending.enter_context(ThreadPoolExecutor(1))
        context.ending.callback(released.set)
        file = context.ending.enter_context((tmp_path / "log").open("w"))
        pool.submit(released.wait)
        pool.submit(file.write, "lost")

    _setups.append(setup)
    with pytest.raises(JobError, match=r"is still busy.*cleanup\(\)"):
        Job("starts", mapper=Starts, reducers=0).run("range:1", runner="inline")


@pytest.mark.slow
def test_task_waits_for_the_calls_of_a_process_pool(tmp_path):
    def start_pool(number):
        pool = ProcessPoolExecutor(1)
        pool.submit(time.sleep, 0.5)
        pool.submit(os.mkdir, tmp_path / "done")
        pool.shutdown(wait=False)
        return number

    assert Dataset.range(1).map(start_pool).collect() == [0]
    assert (tmp_path / "done").is_dir()


@pytest.mark.slow
def test_daemons_idle_pools_and_the_programs_other_threads_are_left_alone(released):
    def start(work):
        threading.Thread(target=work, daemon=True).start()
        threading.Thread(target=released.wait).start()
        pool.submit(int).result()

    in_thread(lambda: released.wait())
    with ThreadPoolExecutor() as pool:
        assert len(run(start, lambda context: released.wait())) == 1


@pytest.mark.slow
def test_task_does_not_wait_for_a_cancelled_call_in_asyncios_pool(released):
    async def give_up(work):
        has_started = threading.Event()
        call = asyncio.create_task(asyncio.to_thread(lambda: (has_started.set(), work())))
        await asyncio.to_thread(has_started.wait)
        call.cancel()

    with contextlib.closing(asyncio.new_event_loop()) as loop:
        result = run(lambda work: loop.run_until_complete(give_up(work)), lambda _: released.wait())
    assert len(result) == 1
