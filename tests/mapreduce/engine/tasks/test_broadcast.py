"""Tests of broadcasting a step's output to all tasks of a later step."""

from collections.abc import Iterator
from typing import Any

import pytest

from mapreduce import Items, Job, Mapper, Reducer, Step
from mapreduce.api import Pair
from mapreduce.errors import JobError

USERS = Step(inputs=Items([(1, "ann"), (2, "bo"), (1, "al")]), mapper=lambda user: [user])


class Names(Mapper):
    def map(self, key: int, user: int) -> Iterator[Pair]:
        yield user, self.context.broadcast().get(user)


@pytest.mark.slow
def test_each_task_sees_all_broadcast_values_in_order() -> None:
    join = Step(inputs=Items([2, 3, 1]), mapper=Names, broadcast=[USERS])
    result = Job("join", steps=[USERS, join]).run(runner="inline")
    assert list(result) == [(2, ("bo",)), (3, None), (1, ("ann", "al"))]


@pytest.mark.slow
def test_broadcast_is_loaded_once_per_process_and_visible_to_reducers() -> None:
    class Identity(Reducer):
        def reduce(self, key: int, values: Iterator[Any]) -> Iterator[Pair]:
            yield id(self.context.broadcast(1)), dict(self.context.broadcast(0))

    nothing = Step(inputs=Items([]))
    last = Step(inputs="range:4", reducer=Identity, reducers=4, broadcast=[nothing, USERS])
    first, *others = Job("once", steps=[USERS, nothing, last]).run(runner="inline")
    assert others == [first] * 3
    assert first[1] == {}


def test_invalid_broadcast_is_refused_with_a_reason() -> None:
    with pytest.raises(JobError, match="list of earlier Steps"):
        Step(broadcast=["users.csv"])  # type: ignore[list-item]
    with pytest.raises(JobError, match="a step that the job does not have"):
        Job("join", broadcast=[USERS])
    with pytest.raises(JobError, match="step 2 in `broadcast`"):
        Job("join", steps=[Step(inputs="range:1", broadcast=[USERS]), USERS])
    with pytest.raises(JobError, match="has 0 steps in `broadcast`"):
        Job("join", mapper=Names).run([1], runner="inline")
