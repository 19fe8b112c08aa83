"""The interface of the compiled core."""

from collections.abc import Callable, Iterable, Iterator
from typing import Any

from mapreduce.api import Pair
from mapreduce.engine.shuffle.blocks import PackedColumns
from mapreduce.engine.shuffle.combining import KeyValues
from mapreduce.engine.shuffle.ordering import Ordering

source_checksum: int

class Buffer:
    """Encoded pairs, grouped by key. Keys have indexes, in order of arrival until `sort`.

    With several `partitions` it computes the default partition of each key, or of its group. With
    a `fold`, which `is_sum` if it is the operator +, it takes only numbers and keeps one for a key.
    If it `is_exact`, `gather` stops at the very pair that exceeds the limit, and else soon after.
    """

    records: int
    """The number of pairs that were taken."""
    held_bytes: int
    """The memory that it uses, including that for the sort."""
    is_uniform: bool
    """True if all values are one immutable object. They are only counted."""
    first: Any
    """That object, if any value was counted."""
    has_refused: bool
    """True once it has met what only the Python path can take. It must get no further pairs."""

    def __init__(
        self,
        ordering: Ordering,
        partitions: int = 1,
        fold: Callable[[Any, Any], Any] | None = None,
        is_sum: bool = False,
        is_exact: bool = False,
    ) -> None: ...
    def __len__(self) -> int:
        """The number of keys."""

    def gather(self, pairs: Iterator[Pair], limit_bytes: int) -> Iterator[Pair] | None:
        """Take pairs until it exceeds the limit or refuses. Returns the rest; None at their end."""

    def load(self, block: PackedColumns) -> None:
        """Take the entries of a block, until it refuses a key. Values are not decoded."""

    def key(self, index: int) -> Any: ...
    def values(self, index: int, shares_first: bool = False) -> KeyValues:
        """The decoded values of a key. With `shares_first`, those that were only counted are the
        object that was taken, so another buffer can count them too."""

    def stored(self, index: int) -> tuple[int, list[tuple[bytes, int, int]]]:
        """How many values of a key were counted, and its chunks: the codes, their number, and the
        capacity in bytes."""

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
        """A range of keys as blocks, each with its number of values. The buffer must not change
        while they are read."""

    def clear(self) -> None: ...

class Merge:
    """Merges runs of blocks that have orders. With `joins_groups`, all keys with one `group_key`
    are one group. A `limit_bytes` is about the encoded size of what a call returns."""

    is_in_group: bool
    """True if the last group that was taken has more values."""
    groups: int
    """The number of groups that were begun."""

    def __init__(
        self, runs: Iterable[Iterable[PackedColumns]], joins_groups: bool = False
    ) -> None: ...
    def take_groups(self, limit_bytes: int) -> tuple[list[Any], list[list[Any]]]:
        """The first keys and the values of the next groups. The last may have more values."""

    def take_rest(self) -> tuple[bytes, int] | None:
        """More values of the last group, as arguments for `decoded`. None after its last."""

    def take_pairs(self, limit_bytes: int) -> list[Pair]:
        """The next pairs."""

    def blocks(self, block_bytes: int) -> Iterator[tuple[PackedColumns, int]]:
        """All entries as one run."""

def decoded(data: bytes, count: int) -> list[Any]: ...
def rank_of(key: Any) -> bytes | None: ...
