"""Estimates the sizes of datasets before they are computed, to find the small side of a join."""

import functools
import math
from collections.abc import Callable, Sequence

from dynamo.store import Store
from mapreduce.dataset.plan.nodes import Apply, Join, Node, Shuffle, Source, in_order
from mapreduce.dataset.plan.sources import ITEM_BYTES, stored_bytes
from mapreduce.dataset.verbs.summaries import First, Top

SMALL_BYTES = 10 << 20
"""The largest join side to broadcast. As Python objects it takes about ten times this size."""

Measure = Callable[[Source], float]
"""A function that returns a source's size in bytes, or infinity if it is unknown."""
SmallSides = Sequence[int | None]
"""For each join in `joins_of` order, the index of the side to broadcast, or None to shuffle."""


def joins_of(last: Node) -> list[Join]:
    return [node for node in in_order(last) if isinstance(node, Join)]


def small_sides(last: Node, measure: Measure) -> SmallSides:
    estimate = functools.partial(_estimate, measure=measure, sizes={})
    return [_small_side(join, estimate) for join in joins_of(last)]


def by_files(last: Node, store: Store | None, job_inputs: Sequence[str] = ()) -> SmallSides:
    """Choose the join sides to broadcast from current file sizes. `store` is None locally."""
    measure = functools.partial(
        stored_bytes, store=store, job_inputs=job_inputs, max_bytes=SMALL_BYTES
    )
    return small_sides(last, functools.cache(measure))


def _small_side(join: Join, estimate: Callable[[Node], float]) -> int | None:
    if join.broadcast is not None or join.how == "outer":
        return 1 if join.broadcast else None
    left, right = map(estimate, join.parents)
    if join.how == "inner" and left < right:
        return 0 if left <= SMALL_BYTES else None
    return 1 if right <= SMALL_BYTES else None


def _estimate(last: Node, measure: Measure, sizes: dict[Node, float]) -> float:
    """Estimate a node's size in bytes; infinity if an operation can multiply its items.

    `sizes` keeps the estimates of all nodes for the next call.
    """
    for node in in_order(last, done=sizes):
        match node:
            case Source():
                sizes[node] = measure(node)
            case Apply(operations=[Top(count=count) | First(count=count)]):
                sizes[node] = count * ITEM_BYTES
            case Apply(operations=operations) if any(op.may_grow for op in operations):
                sizes[node] = math.inf
            case Shuffle(after=after) if after.may_grow:
                sizes[node] = math.inf
            case Join():
                sizes[node] = math.inf
            case _:
                sizes[node] = sum(sizes[parent] for parent in node.parents)
    return sizes[last]
