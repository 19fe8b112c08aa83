"""`sample`, `shuffle` and `split`: operations that draw a number for each item."""

from collections.abc import Iterator
from dataclasses import dataclass

from mapreduce.api import Context, Pair
from mapreduce.data.formats.wanted import ALL
from mapreduce.dataset.base.draws import Draws
from mapreduce.dataset.base.operations import (
    Items,
    KeepsRows,
    label_of,
)


@dataclass(frozen=True)
class Sample(KeepsRows):
    fraction: float
    seed: int
    depth: int
    """The operation's depth in the pipeline, so that a sample of a sample draws other numbers."""
    looks_at = ALL

    @property
    def label(self) -> str:
        return label_of("sample", self.fraction)

    @property
    def depends_on_split(self) -> bool:
        return True

    def apply(self, items: Items, context: Context) -> Items:
        # The task's own generator is seeded per job, so each action would get another sample.
        draw = Draws(f"{self.seed} {self.depth} {self.fraction}", context.split).of
        return (item for item in items if draw(item) < self.fraction)


@dataclass(frozen=True)
class RandomKeys(KeepsRows):
    seed: int
    depth: int
    """The operation's depth in the pipeline, so that repeated shuffles draw other numbers."""
    looks_at = ALL

    @property
    def label(self) -> str:
        return label_of("shuffle", self.seed)

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        draw = Draws(f"shuffle {self.seed} {self.depth}", context.split).of
        return ((draw(item), item) for item in items)


class SpreadCopies(KeepsRows):
    """Ends the first pass of `shuffle`: gives new random keys to all but one copy of an item.

    Copies in different map tasks draw the same key, so they would remain side by side.
    """

    looks_at = ALL

    @property
    def label(self) -> str:
        return "spread copies"

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        draw = Draws("copies", "").of_value
        for key, values in items:
            first = next(values)
            yield key, first
            for place, item in enumerate(values):
                is_copy = draw(item) == draw(first)  # different items share a key now and then
                yield draw((key, place)) if is_copy else key, item


class SpreadKeys(KeepsRows):
    """Begins the second pass of `shuffle`, whose records are the pairs from `SpreadCopies`."""

    def apply(self, items: Items, context: Context) -> Items:
        return items


@dataclass(frozen=True)
class Part(KeepsRows):
    """One part of `Dataset.split`: the items whose hash lies between two adjacent `bounds`.

    The hash depends only on an item's value, so parts are disjoint even across separate jobs.
    """

    bounds: tuple[float, ...]
    index: int
    seed: int
    depth: int
    looks_at = ALL

    @property
    def label(self) -> str:
        return f"split()[{self.index}]"

    def apply(self, items: Items, context: Context) -> Items:
        draw = Draws(f"split {self.seed} {self.depth} {self.bounds}", "").of_value
        low, high = self.bounds[self.index : self.index + 2]
        return (item for item in items if low <= draw(item) < high)
