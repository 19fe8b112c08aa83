"""The graph that `Dataset`'s methods build. Nodes are immutable and compare by identity."""

from collections.abc import Container, Mapping
from dataclasses import dataclass, field
from typing import Any

from mapreduce.api import Origin
from mapreduce.data.slices import Partitions
from mapreduce.dataset.base.operations import Operation
from mapreduce.dataset.csv_types.source_types import ReadOptions
from mapreduce.dataset.shuffles.joins import How
from mapreduce.dataset.shuffles.positions import Measure, Place
from mapreduce.dataset.shuffles.whole_groups import MapWholeGroups
from mapreduce.dataset.verbs.batches import MapTables
from mapreduce.dataset.verbs.chance import KeyedPart


@dataclass(frozen=True, eq=False, repr=False)
class Node:
    parents: tuple["Node", ...]
    depth: int = field(init=False)
    """The length of the longest path from a source."""

    def __post_init__(self) -> None:
        depth = max((parent.depth + 1 for parent in self.parents), default=0)
        object.__setattr__(self, "depth", depth)


@dataclass(frozen=True, eq=False, repr=False)
class Source(Node, ReadOptions):
    origins: tuple[Origin, ...]
    format: str | None = None
    """The input format. None means the job's default, or the format a result was written in."""
    runs_with: Mapping[str, Any] = field(default_factory=dict)
    """For a persisted dataset, the runner and cluster that can read it."""
    modules: tuple[str, ...] = ()
    """For a persisted dataset, the user's modules whose classes its items may have."""
    earlier_depth: int = 0
    """For a persisted dataset, the `depth` of the node that was persisted."""
    rejects_invalid: bool = False
    """True if bad records are rejected, instead of an error. Such a source is read only once."""
    partitions: Partitions = ()
    earlier_rejects: tuple[Mapping[str, int], ...] = ()
    """For a persisted dataset, the rejects by reason of each job that led to it and had any."""
    earlier_loss: str = ""
    """The `heavy_loss` of the job that persisted the items, or of a job before it."""
    earlier_key_inputs: tuple[str, ...] = ()
    """For a persisted dataset, the `keys:` and `scan:` inputs of the jobs that led to it."""
    earlier_split_salts: frozenset[str] = frozenset()
    """For a persisted dataset, the `split_salts` of the node that was persisted."""
    has_earlier_table_function: bool = False
    """For a persisted dataset, True if the node that was persisted is `after_table_functions`."""
    earlier_lineage: Any = None
    """For a persisted dataset that stems from CSV files, the `Lineage` of its fields."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "depth", self.earlier_depth)


@dataclass(frozen=True, eq=False, repr=False)
class Apply(Node):
    """A node that applies operations to its parent's items, without a shuffle."""

    operations: tuple[Operation, ...]
    needs: Mapping[str, Any] = field(default_factory=dict)
    """Resource options, such as `gpus`, for the step that runs the operations."""
    per_task: int = 0
    """If not 0, the operations run in separate tasks of at most this many items."""


class Union(Node):
    """A node that concatenates the items of all its parents."""


@dataclass(frozen=True, eq=False, repr=False)
class Shuffle(Node):
    """A shuffle: `before` turns items into (key, value) pairs, and `after` groups into items."""

    before: Operation
    after: Operation
    options: Mapping[str, Any]
    """Keyword arguments for the shuffle's `Step`, such as `reducers`."""
    keeps_tasks: bool = False
    """True if later operations should run in these reduce tasks, as after `repartition`."""
    first: Operation | None = None
    """An operation that must run in this shuffle's map tasks, just ahead of `before`."""


@dataclass(frozen=True, eq=False, repr=False)
class Placed(Node):
    """A node whose `place` operation needs each item's position in the whole dataset."""

    place: Place
    measure: Measure = field(default_factory=Measure)


@dataclass(frozen=True, eq=False, repr=False)
class Join(Node):
    how: How
    broadcast: bool | None
    options: Mapping[str, Any]


def in_order(last: Node, done: Container[Node] = ()) -> list[Node]:
    """Return `last` and its ancestors in topological order, parents first.

    The search does not enter the ancestors that are in `done`.
    """
    # No recursion, because a pipeline that is built in a loop can be very deep.
    ordered: dict[Node, None] = {}
    path = [(last, iter(last.parents))]
    while path:
        parent = next((n for n in path[-1][1] if n not in ordered and n not in done), None)
        if parent is None:
            ordered[path.pop()[0]] = None
        else:
            path.append((parent, iter(parent.parents)))
    return list(ordered)


def operations_of(node: Node) -> tuple[Operation, ...]:
    if isinstance(node, Shuffle):
        return node.before, node.after
    return node.operations if isinstance(node, Apply) else ()


def split_salts(last: Node) -> frozenset[str]:
    """Return the `KeyedPart.salt` of each keyed split up to `last`, even before a `persist`."""
    salts = set[str]()
    for node in in_order(last):
        if isinstance(node, Source):
            salts |= node.earlier_split_salts
        elif isinstance(node, Apply):
            salts.update(op.salt for op in node.operations if isinstance(op, KeyedPart))
    return frozenset(salts)


def after_table_functions(last: Node) -> set[Node]:
    """Return the nodes up to `last` whose column types may be those of a function's tables.

    Those types vary by chance, because pandas turns a batch's integers into floats beside a NaN.
    """
    after = set[Node]()
    for node in in_order(last):
        operations = node.operations if isinstance(node, Apply) else ()
        has_function = any(isinstance(op, MapTables | MapWholeGroups) for op in operations)
        had_function = isinstance(node, Source) and node.has_earlier_table_function
        if has_function or had_function or not after.isdisjoint(node.parents):
            after.add(node)
    return after
