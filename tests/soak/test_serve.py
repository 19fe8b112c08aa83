"""Counting greenlets does not disturb a server's other threads."""

import time
from concurrent.futures import ThreadPoolExecutor

import gevent
import pytest

from tests.soak.serve import greenlets

pytestmark = pytest.mark.slow


def test_greenlets_are_counted() -> None:
    before = greenlets()
    made = [gevent.spawn(gevent.sleep, 0) for _ in range(50)]
    assert greenlets() - before >= 50
    gevent.joinall(made)
    assert greenlets() - before < 50


def test_counting_greenlets_does_not_break_threads_that_build_tuples() -> None:
    """CPython can't resize an unfinished tuple while the counting code holds a reference to it."""
    until = time.monotonic() + 0.5

    def make() -> None:
        while time.monotonic() < until:
            assert len(tuple(number for number in range(1000))) == 1000

    with ThreadPoolExecutor(2) as threads:
        made = [threads.submit(make) for _ in range(2)]
        while time.monotonic() < until:
            greenlets()
    for one in made:
        one.result()
