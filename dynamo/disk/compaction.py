"""When to compact a database, and in which slices.

An engine drops replaced and deleted values only when new writes make it rewrite their files. So a
node that is idle after many deletes would keep their space for ever.
"""

from collections.abc import Mapping

from dynamo.disk.contract import copy_key

MIN_DEAD_BYTES = 2 << 20
DEAD_SHARE = 1 / 4
"""A compaction rewrites the whole database, so this share of it must be dead."""
QUIET_SHARE = 1 / 100
"""While the dead bytes grow by more than this between two checks, a compaction would soon have to
be repeated."""
SLICE_BYTES = 64 << 20
"""About how much is compacted in one call, which a node that stops has to wait for."""
END = b"\xff\xff"


class Compaction:
    """The compactions of one database.

    >>> compaction = Compaction()
    >>> compaction.next_slice(8 << 20, 9 << 20, {})  # deletes may still be in progress
    >>> compaction.next_slice(8 << 20, 9 << 20, {}), compaction.has_ended
    ((b'', b'\\xff\\xff'), True)
    """

    def __init__(self) -> None:
        self.dead_bytes = 0
        """The dead bytes at the last check; during a compaction, those that it frees."""
        self._bounds: list[bytes] = []

    @property
    def has_ended(self) -> bool:
        """True if the last slice has been given out."""
        return len(self._bounds) < 2

    def next_slice(
        self, dead_bytes: int, database_bytes: int, sizes: Mapping[int, int]
    ) -> tuple[bytes, bytes] | None:
        """Start and stop of the keys to compact now, if any. `sizes` is by partition."""
        if self.has_ended:
            grown_bytes = dead_bytes - self.dead_bytes
            self.dead_bytes = dead_bytes
            is_worth_it = dead_bytes >= max(MIN_DEAD_BYTES, DEAD_SHARE * database_bytes)
            if not is_worth_it or grown_bytes > QUIET_SHARE * dead_bytes:
                return None
            self._bounds = _bounds(sorted(sizes), database_bytes // SLICE_BYTES + 1)
        return self._bounds.pop(0), self._bounds[0]


def _bounds(partitions: list[int], slices: int) -> list[bytes]:
    """Keys that divide the partitions into about so many slices. No record has one of them."""
    step = max(len(partitions) // slices, 1)
    ends = [copy_key(partition, "") + b"\xff" for partition in partitions[step - 1 : -1 : step]]
    return [b"", *ends, END]
