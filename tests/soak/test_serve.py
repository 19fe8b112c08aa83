"""Counting greenlets leaves the servers' other threads alone."""

import time
from concurrent.futures import ThreadPoolExecutor

import gevent
import pytest

from tests.soak.serve import greenlets


@pytest.mark.slow
def test_greenlets_are_counted() -> None:
    before = greenlets()
    made = [gevent.spawn(gevent.sleep, 0) for _ in range(50)]
    assert greenlets() - before >= 50
    gevent.joinall(made)
    assert greenlets() - before < 50


def test_other_threads_make_tuples_meanwhile() -> None:
    """One that is seen by the count while it grows can't be finished."""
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
