"""The graph that the methods of `Dataset` build. Nodes never change, and are equal only to
themselves."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from mapreduce.api import Origin
from mapreduce.data.slices import Partitions
from mapreduce.dataset.base.operations import (
    Operation,
)
from mapreduce.dataset.shuffles.joins import How
from mapreduce.dataset.shuffles.positions import Measure, Place


@dataclass(frozen=True, eq=False, repr=False)
class Node:
    parents: tuple["Node", ...]
    depth: int = field(init=False)
    """The length of the longest path from a source."""

    def __post_init__(self) -> None:
        depth = max((parent.depth + 1 for parent in self.parents), default=0)
        object.__setattr__(self, "depth", depth)


@dataclass(frozen=True, eq=False, repr=False)
class Source(Node):
    origins: tuple[Origin, ...]
    format: str | None = None
    """None: the job's input format, or for a result the format that it was written in."""
    runs_with: Mapping[str, Any] = field(default_factory=dict)
    """For a persisted dataset, the runner and cluster that can read it."""
    modules: tuple[str, ...] = ()
    """For a persisted dataset, the user's modules whose classes its items may have."""
    earlier_depth: int = 0
    """For a persisted dataset, the depth of what it stands for."""
    conversions: tuple[Operation, ...] = ()
    """Part of the reading: unlike an `Apply`, they are repeated for each node that reads this."""
    rejects_invalid: bool = False
    """True if bad records are rejected, instead of an error. Such a source is read only once."""
    partitions: Partitions = ()
    infer_types: bool | None = None
    nulls: tuple[str, ...] | None = None
    """The arguments of `Dataset.read`. None means that the user has left the argument out."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "depth", self.earlier_depth)


@dataclass(frozen=True, eq=False, repr=False)
class Apply(Node):
    """Operations on the items of its parent, wherever these are."""

    operations: tuple[Operation, ...]
    needs: Mapping[str, Any] = field(default_factory=dict)
    """Options for the step that runs them, such as `gpus`."""
    per_task: int = 0
    """If not 0, they have tasks of their own, with at most so many items."""


class Union(Node):
    """The items of all its parents."""


@dataclass(frozen=True, eq=False, repr=False)
class Shuffle(Node):
    """`before` makes pairs of the parent's items, and `after` items of the groups."""

    before: Operation
    after: Operation
    options: Mapping[str, Any]
    """Those of its `Step`."""
    keeps_tasks: bool = False
    """True if the user has chosen its reduce tasks for the operations that follow."""


@dataclass(frozen=True, eq=False, repr=False)
class Placed(Node):
    """What `place` makes of the parent's items and their positions."""

    place: Place
    measure: Measure = field(default_factory=Measure)


@dataclass(frozen=True, eq=False, repr=False)
class Join(Node):
    how: How
    broadcast: bool | None
    options: Mapping[str, Any]


def in_order(last: Node) -> list[Node]:
    """`last` and all that it needs, each after its parents. Loops make graphs too deep for
    recursion."""
    ordered: dict[Node, None] = {}
    path = [(last, iter(last.parents))]
    while path:
        parent = next((one for one in path[-1][1] if one not in ordered), None)
        if parent is None:
            ordered[path.pop()[0]] = None
        else:
            path.append((parent, iter(parent.parents)))
    return list(ordered)
