"""`sample`, `shuffle` and `split`: operations that draw a number for each item."""

from collections.abc import Collection, Iterator, Sequence
from numbers import Real

from mapreduce.api import Context, Pair
from mapreduce.data.formats.wanted import ALL, Wanted
from mapreduce.dataset.base.draws import Draws
from mapreduce.dataset.base.fields import Field, used_by
from mapreduce.dataset.base.operations import (
    Function,
    Items,
    KeepsRows,
    MakesKeys,
    check_function,
    fail,
    label_of,
)
from mapreduce.errors import JobError
from mapreduce.values.frozen import frozen

BOUND_DIGITS = 9
"""The decimal places of a keyed split's bounds, so that `1 - 0.7` gives the same split as 0.3."""


@frozen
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


@frozen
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


@frozen
class SplitPart(KeepsRows):
    """One part of `Dataset.split`: the items whose hash lies between two adjacent `bounds`."""

    bounds: tuple[float, ...]
    index: int
    seed: int

    @property
    def label(self) -> str:
        return f"split()[{self.index}]"


@frozen
class Part(SplitPart):
    """A part of a split without a key, which hashes each item's whole value."""

    depth: int
    """The operation's depth in the pipeline, so that a split of a part draws other numbers."""
    looks_at = ALL

    def apply(self, items: Items, context: Context) -> Items:
        draw = Draws(f"split {self.seed} {self.depth} {self.bounds}", "").of_value
        low, high = self.bounds[self.index : self.index + 2]
        return (item for item in items if low <= draw(item) < high)


@frozen
class KeyedPart(SplitPart, MakesKeys):
    """A part of `split(key=...)`, which does not depend on the rest of the pipeline."""

    key: Function

    @property
    def salt(self) -> str:
        """The string that is hashed together with each key. It must never change."""
        return f"split by key {self.seed} {self.bounds}"

    @property
    def may_change(self) -> bool:
        return not isinstance(self.key, Field)

    @property
    def looks_at(self) -> Wanted:
        return used_by(self.key)

    @property
    def compares(self) -> Wanted:
        return self.looks_at

    def apply(self, items: Items, context: Context) -> Items:
        key_of = self.key
        draw = Draws(self.salt, "").of_key
        low, high = self.bounds[self.index : self.index + 2]
        for item in items:
            try:
                number = draw(key_of(item))
            except Exception as error:
                fail(key_of, error, item, context)
            if low <= number < high:
                yield item


def keyed_parts(
    bounds: Sequence[float], seed: int, key: Function, earlier_salts: Collection[str]
) -> list[KeyedPart]:
    """Return the parts of a keyed split. `earlier_salts` are those of the splits before it."""
    check_function("split", key)
    if not isinstance(seed, Real) or seed % 1:
        raise JobError(f"the seed of a split with a key must be an integer, not {seed!r}")
    rounded = tuple(round(abs(bound), BOUND_DIGITS) for bound in bounds)
    parts = [KeyedPart(rounded, index, int(seed), key) for index in range(len(bounds) - 1)]
    if parts[0].salt in earlier_salts:
        raise JobError(
            "an earlier split of this pipeline has the same seed and fractions, so it has chosen "
            f"the keys in the same way, and parts would be empty: pass another seed than {seed}"
        )
    return parts
