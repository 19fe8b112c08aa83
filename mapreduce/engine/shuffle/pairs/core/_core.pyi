"""The interface of the compiled core."""

from collections.abc import Callable, Iterable, Iterator
from typing import Any

from mapreduce.api import Pair
from mapreduce.engine.shuffle.blocks import PackedColumns
from mapreduce.engine.shuffle.combining import KeyValues
from mapreduce.engine.shuffle.ordering import Ordering

source_checksum: int

class Buffer:
    """Encoded pairs, grouped by key. Keys are indexed in order of arrival until `sort`.

    With several `partitions`, the buffer computes the default partition of each key or its group.
    With a `fold`, it accepts only numbers and keeps one per key. `is_sum` means that `fold` is `+`.
    With `is_exact`, `gather` stops exactly at the pair that exceeds the limit, not shortly after.
    """

    records: int
    """The number of pairs that were added."""
    held_bytes: int
    """The buffer's memory, including what sorting will need."""
    is_uniform: bool
    """Whether all values are the same immutable object, which is then only counted."""
    first: Any
    """The repeated value, if any value was counted instead of stored."""
    has_refused: bool
    """Whether the buffer has met a pair that needs plain Python. If so, add no more pairs."""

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
        """Add pairs until full or `has_refused`. Return the remaining pairs, or None if done."""

    def load(self, block: PackedColumns) -> None:
        """Add a block's entries without decoding the values. Stops at an unsupported key."""

    def key(self, index: int) -> Any: ...
    def values(self, index: int, shares_first: bool = False) -> KeyValues:
        """Return the decoded values of a key.

        With `shares_first`, counted values are the object `first` itself, so that another
        buffer can count them too.
        """

    def stored(self, index: int) -> tuple[int, list[tuple[bytes, int, int]]]:
        """Return a key's repeats of `first`, and its chunks as (encoded values, count, size)."""

    def combine(
        self, function: Callable[[Any, KeyValues], KeyValues], least: int
    ) -> tuple[int, int]:
        """See `PairBuffer.combine`."""

    def assign(self, start: int, partitions: Iterable[int]) -> None:
        """Set the partitions of the keys from `start` on."""

    def sort(self, partitions: int = 1) -> list[int]:
        """Sort the keys, once, by partition and order. Returns where each partition ends."""

    def blocks(
        self, start: int, stop: int, block_bytes: int, has_orders: bool = False
    ) -> Iterator[tuple[PackedColumns, int]]:
        """Yield a range of keys as blocks with value counts. The buffer must not change."""

    def clear(self) -> None: ...

class Merge:
    """Merges sorted runs of blocks that were written with `has_orders`.

    With `joins_groups`, all keys with the same `group_key` form one group. `limit_bytes` is the
    approximate encoded size of what a method returns.
    """

    is_in_group: bool
    """True if the last group that was taken has more values."""
    groups: int
    """The number of groups that were begun."""

    def __init__(
        self, runs: Iterable[Iterable[PackedColumns]], joins_groups: bool = False
    ) -> None: ...
    def take_groups(self, limit_bytes: int) -> tuple[list[Any], list[list[Any]]]:
        """Return the keys and values of the next groups. The last group may be incomplete."""

    def take_rest(self) -> tuple[bytes, int] | None:
        """Return more of the last group's values, as arguments for `decoded`, or None."""

    def take_pairs(self, limit_bytes: int) -> list[Pair]:
        """Return the next batch of pairs in sorted order."""

    def blocks(self, block_bytes: int) -> Iterator[tuple[PackedColumns, int]]:
        """Yield all merged entries as blocks, each with its number of values."""

def decoded(data: bytes, count: int) -> list[Any]: ...
def rank_of(key: Any) -> bytes | None: ...
