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
    """Its place in the pipeline. A sample of a sample needs other numbers from the same seed."""
    looks_at = ALL

    @property
    def label(self) -> str:
        return label_of("sample", self.fraction)

    @property
    def depends_on_split(self) -> bool:
        return True

    def apply(self, items: Items, context: Context) -> Items:
        # Not the task's own generator: its seed depends on the job, so on the action.
        draw = Draws(f"{self.seed} {self.depth} {self.fraction}", context.split).of
        return (item for item in items if draw(item) < self.fraction)


@dataclass(frozen=True)
class RandomKeys(KeepsRows):
    seed: int
    depth: int
    """As for `Sample`."""
    looks_at = ALL

    @property
    def label(self) -> str:
        return label_of("shuffle", self.seed)

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        draw = Draws(f"shuffle {self.seed} {self.depth}", context.split).of
        return ((draw(item), item) for item in items)


@dataclass(frozen=True)
class Part(KeepsRows):
    """The items whose number is between two neighbouring `bounds`. The number depends on nothing
    but an item's value, so the parts of a split are disjoint even if other jobs compute them."""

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
