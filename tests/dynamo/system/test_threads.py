"""Tests a thread pool that is used both before and after the main thread ends."""

import subprocess
import sys

import pytest

from dynamo.system.threads import ThreadPool
from tests.support.waiting import DEADLINE_S

START = """
import atexit, threading
from dynamo.system.threads import ThreadPool

def after_main_thread(function):
    threading.Thread(target=lambda: (threading.main_thread().join(), function())).start()

def wait_until_refused(pool):
    while True:
        try:
            pool._pool.submit(int)
        except RuntimeError:
            return
        threading.Event().wait(0.001)
"""


def output_of(program):
    command = [sys.executable, "-c", START + program]
    result = subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE_S, check=True)
    assert not result.stderr
    return result.stdout.split()


@pytest.mark.slow
@pytest.mark.parametrize("size", [1, 2])
def test_pool_with_threads_works_after_the_main_thread_has_ended(size):
    program = f"""
pool = ThreadPool({size}, "test")
pool.submit(print, "early").result()
after_main_thread(lambda: pool.submit(print, "late").result())
atexit.register(lambda: pool.submit(print, "last").result())
"""
    assert output_of(program) == ["early", "late", "last"]


@pytest.mark.slow
def test_pool_of_one_thread_keeps_its_order_when_the_main_thread_ends():
    program = """
pool = ThreadPool(1, "test")
refused, overtaken = threading.Event(), threading.Event()
pool.submit(lambda: (refused.wait(), overtaken.wait(0.2), print("first")))
pool.submit(print, "second")

def late():
    wait_until_refused(pool)
    refused.set()
    pool.submit(lambda: (print("third"), overtaken.set()))

threading.Thread(target=late).start()
"""
    assert output_of(program) == ["first", "second", "third"]


@pytest.mark.slow
def test_thread_of_a_pool_does_not_wait_for_itself():
    program = """
pool = ThreadPool(1, "test")
pool.submit(lambda: (wait_until_refused(pool), pool.submit(print, "nested")))
"""
    assert output_of(program) == ["nested"]


def test_pool_refuses_calls_after_shutdown():
    with ThreadPool(1, "test") as pool:
        pool.submit(int).result()
    with pytest.raises(RuntimeError, match="after shutdown"):
        pool.submit(int)
