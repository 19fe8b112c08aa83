"""Inline runs in several threads take turns, and a task can wait for an inline run of its own."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import mapreduce
from mapreduce import Dataset
from mapreduce.engine.usercode import turns
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow


def run(name, action=lambda: None):
    """Run a job that calls `action`, and return its parameter and the action's result."""

    def call(_):
        result = action()
        return mapreduce.context().params["name"], result

    [pair] = Dataset.range(1).map(call).collect(runner="inline", params={"name": name})
    return pair


def pause(folder):
    """Signal that a task has begun, and wait for its release. Events can't be pickled."""
    (folder / "begun").touch()
    wait_until((folder / "released").exists, "the release")


def test_run_waits_for_the_run_of_another_thread(tmp_path, monkeypatch, capfd):
    monkeypatch.setattr(turns, "QUIET_WAIT_S", 0)
    original_start = threading.Thread.start
    released = tmp_path / "released"
    with ThreadPoolExecutor(2) as pool:
        first = pool.submit(run, "first", lambda: pause(tmp_path))
        try:
            wait_until(lambda: (tmp_path / "begun").exists() or first.done(), "the first task")
            second = pool.submit(run, "second", released.exists)
            wait_until(lambda: "is waiting" in capfd.readouterr().err or second.done(), "a warning")
        finally:
            released.touch()
    assert (first.result(), second.result()) == (("first", None), ("second", True))
    assert threading.Thread.start is original_start


def in_a_thread():
    results = []
    thread = threading.Thread(target=lambda: results.append(run("inner")), daemon=True)
    thread.start()
    thread.join(DEADLINE_S)
    return results[0]


@pytest.mark.parametrize(
    "action",
    [lambda: run("inner"), in_a_thread, lambda: asyncio.run(asyncio.to_thread(run, "inner"))],
)
def test_task_can_wait_for_its_own_run(action):
    assert run("outer", action) == ("outer", ("inner", None))


def test_task_can_run_jobs_in_a_pool_that_is_older_than_the_task(monkeypatch):
    with ThreadPoolExecutor(3) as pool:
        pool.submit(int).result()
        monkeypatch.setattr(threading, "library_pool", pool, raising=False)  # as a library's global
        results = run(
            "outer", lambda: list(threading.library_pool.map(run, "abc", timeout=DEADLINE_S))
        )
    assert results == ("outer", [("a", None), ("b", None), ("c", None)])


def test_task_keeps_its_context_while_its_thread_runs_a_job(tmp_path):
    def name_during_inner_run():
        with ThreadPoolExecutor(1) as pool:
            pool.submit(run, "inner", lambda: pause(tmp_path))
            wait_until((tmp_path / "begun").exists, "the inner task")
            name = mapreduce.context().params["name"]
            (tmp_path / "released").touch()
        return name

    assert run("outer", name_during_inner_run) == ("outer", "outer")
