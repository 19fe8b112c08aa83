"""The interface of the compiled shuffle core."""

from collections.abc import Callable, Iterable, Iterator
from typing import Any

from mapreduce.api import Pair
from mapreduce.engine.shuffle.blocks import PackedColumns
from mapreduce.engine.shuffle.combining import Combine, KeyValues
from mapreduce.engine.shuffle.ordering import Ordering
from mapreduce.engine.shuffle.sizes import FoldedSizes

source_checksum: int

class Buffer:
    """A buffer of encoded pairs, grouped by key.

    Keys are indexed in order of arrival until `sort` is called.

    Args:
        ordering: How the keys are sorted and grouped.
        partitions: If above 1, the buffer computes the default partition of each key, or of
            its group if there is a `group_key`.
        fold: Combines two values. The buffer then keeps one value per key, and accepts only
            numbers until `fold_objects` is called.
        is_sum: Whether `fold` is addition, which the buffer does without calling `fold`.
        is_exact: Stop `gather` at the pair that exceeds the limit, instead of shortly after.
    """

    records: int
    """The number of pairs that were added."""
    held_bytes: int
    """The memory that the buffer uses, plus the memory that sorting will need."""
    is_uniform: bool
    """Whether all values so far are one immutable object, which is counted instead of stored."""
    first: Any
    """The repeated value, if any value was counted instead of stored."""
    has_refused: bool
    """Whether the buffer does not support a pair. If so, the caller must add no more pairs."""
    sizes: FoldedSizes
    until_measured: int
    """The number of folded objects until `sizes` measures the next."""

    def __init__(
        self,
        ordering: Ordering,
        partitions: int = 1,
        fold: Callable[[Any, Any], Any] | None = None,
        is_sum: bool = False,
        is_exact: bool = False,
    ) -> None: ...
    def __len__(self) -> int:
        """Return the number of distinct keys."""

    def gather(self, pairs: Iterator[Pair], limit_bytes: int) -> Iterator[Pair] | None:
        """Add pairs until the buffer exceeds `limit_bytes` or sets `has_refused`.

        Returns:
            The remaining pairs if the call stopped for either reason, and otherwise None.
        """

    def fold_objects(self) -> None:
        """Make a buffer with a `fold` accept values of any type, and reset `has_refused`.

        Pairs are then added one at a time, which is slower if there are many keys.
        """

    def load(self, block: PackedColumns) -> None:
        """Add a block's entries without decoding the values.

        An unsupported key stops the call and sets `has_refused`.
        """

    def key(self, index: int) -> Any: ...
    def values(self, index: int, shares_first: bool = False) -> KeyValues:
        """Return the decoded values of a key.

        With `shares_first`, counted values are the object `first` itself, so that another
        buffer can count them too.
        """

    def stored(self, index: int) -> tuple[int, list[tuple[bytes, int, int]]]:
        """Return how often a key repeats `first`, and the chunks of its other values.

        Each chunk is a tuple (encoded values, number of values, capacity in bytes).
        """

    def combine(
        self, function: Callable[[Any, KeyValues], KeyValues], least: int
    ) -> tuple[int, int]:
        """Apply a combiner to each key that has `least` or more values.

        Returns:
            The number of values that were replaced, and the number that replaced them.
        """

    def assign(self, start: int, partitions: Iterable[int]) -> None:
        """Set the partitions of consecutive keys, beginning at the index `start`."""

    def sort(self, partitions: int = 1) -> list[int]:
        """Sort the keys by partition and order, and return each partition's end index.

        Call this only once, because sorting overwrites the prefixes that it compares.
        """

    def blocks(
        self, start: int, stop: int, block_bytes: int, has_orders: bool = False
    ) -> Iterator[tuple[PackedColumns, int]]:
        """Yield the keys from `start` to `stop` as blocks, each with its number of values.

        The buffer must not change meanwhile. `has_orders` adds the column that `Merge` needs.
        """

    def clear(self) -> None: ...

class Merge:
    """A merge of sorted runs, whose blocks must have been written with `has_orders`.

    With `joins_groups`, all keys with the same `group_key` form one group. `limit_bytes` is the
    approximate encoded size of what a method returns.
    """

    is_in_group: bool
    """Whether the most recently returned group has more values, which `take_rest` returns."""
    groups: int
    """The number of groups read so far, including a partly read group."""

    def __init__(
        self, runs: Iterable[Iterable[PackedColumns]], joins_groups: bool = False
    ) -> None: ...
    def take_groups(self, limit_bytes: int) -> tuple[list[Any], list[list[Any]]]:
        """Return the keys and values of the next groups. The last group may be incomplete."""

    def take_rest(self) -> tuple[bytes, int] | None:
        """Return more of the current group as arguments for `decoded`, or None at its end."""

    def take_pairs(self, limit_bytes: int) -> list[Pair]:
        """Return the next batch of pairs in sorted order."""

    def blocks(self, block_bytes: int) -> Iterator[tuple[PackedColumns, int]]:
        """Yield all merged entries as blocks, each with its number of values."""

def combined(combine: Combine, key: Any, values: Iterable[Any]) -> list[Any]:
    """Do the same as `mapreduce.engine.shuffle.combining.combined`."""

def sorted_by_rank(values: list[Any]) -> list[Any] | None:
    """Return `sorted(values, key=portable_hash.order)`, or None if a value has no rank."""

def decoded(data: bytes, count: int) -> list[Any]: ...
def rank_of(key: Any) -> bytes | None: ...
