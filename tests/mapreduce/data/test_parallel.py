"""`in_parallel` runs all its calls concurrently, even when it is nested."""

import threading

import pytest

from mapreduce.data.parallel import in_parallel
from tests.support.waiting import DEADLINE_S


def test_in_parallel_runs_calls_concurrently() -> None:
    all_here = threading.Barrier(3, timeout=DEADLINE_S)
    in_parallel(*[all_here.wait] * 3)


def test_nested_parallel_calls_may_outnumber_the_threads() -> None:
    made: list[int] = []

    def branch(depth: int) -> None:
        if depth:
            in_parallel(*[lambda: branch(depth - 1)] * 3)
        else:
            made.append(1)

    branch(5)
    assert len(made) == 3**5


def test_all_calls_end_before_the_first_error_is_raised() -> None:
    made: list[str] = []

    def fail(name: str) -> None:
        made.append(name)
        raise ValueError(name)

    with pytest.raises(ValueError, match="first"):
        in_parallel(lambda: fail("first"), lambda: made.append("second"), lambda: fail("third"))
    assert sorted(made) == ["first", "second", "third"]
