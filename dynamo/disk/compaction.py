"""When to compact a database, and in which slices.

An engine drops replaced and deleted values only when new writes make it rewrite their files. So a
node that is idle after many deletes would keep their space for ever.

LevelDB's scans also pass over each deleted key until then, even beyond the end of their range. So a
partition that has lost all its copies, as after a handoff, is compacted at once.
"""

from collections.abc import Mapping

from dynamo.disk.contract import copies_range, copy_key, index_range
from dynamo.values.hashtree import SEGMENTS

MIN_DEAD_BYTES = 2 << 20
DEAD_SHARE = 1 / 4
"""The share of obsolete data that justifies a compaction, which rewrites the whole database."""
QUIET_SHARE = 1 / 100
"""Compaction is postponed while obsolete data grows by more than this share between checks.

A compaction in the middle of many deletes would soon have to be repeated.
"""
SLICE_BYTES = 64 << 20
"""The approximate amount compacted in one call. A stopping node must wait for that call."""
EMPTIED_BYTES = 1 << 20
"""The size that a partition must have had for its emptying to cause a compaction."""
END = b"\xff\xff"


class Compaction:
    """Decides when to compact a database, and divides the work into key ranges.

    >>> compaction = Compaction()
    >>> compaction.next_slice(8 << 20, 9 << 20, {})  # deletes may still be in progress
    >>> compaction.next_slice(8 << 20, 9 << 20, {}), compaction.has_ended
    ((b'', b'\\xff\\xff'), True)
    """

    def __init__(self) -> None:
        self.dead_bytes = 0
        """The size of the obsolete data at the last check, which a running compaction frees."""
        self._bounds: list[bytes] = []
        self._large: set[int] = set()
        """The partitions that have had `EMPTIED_BYTES` since they were last empty."""

    @property
    def has_ended(self) -> bool:
        """Whether no key ranges are left for `next_slice` to return."""
        return len(self._bounds) < 2

    def emptied_ranges(
        self, dead_bytes: int, sizes: Mapping[int, int]
    ) -> list[tuple[bytes, bytes]]:
        """Return the key ranges of one partition that has become empty since an earlier call.

        The result is empty if there is none, or if the whole database has little obsolete data, as
        after deleting only value files.
        """
        self._large.update(p for p, size_bytes in sizes.items() if size_bytes >= EMPTIED_BYTES)
        for partition in [p for p in self._large if not sizes.get(p)]:
            self._large.remove(partition)
            if dead_bytes >= EMPTIED_BYTES:
                return [copies_range(partition, partition + 1), index_range(partition, 0, SEGMENTS)]
        return []

    def next_slice(
        self, dead_bytes: int, database_bytes: int, sizes: Mapping[int, int]
    ) -> tuple[bytes, bytes] | None:
        """Return the (start, stop) key range to compact now, or None if no compaction is due.

        `sizes` maps each partition to its size.
        """
        if self.has_ended:
            grown_bytes = dead_bytes - self.dead_bytes
            self.dead_bytes = dead_bytes
            is_worth_it = dead_bytes >= max(MIN_DEAD_BYTES, DEAD_SHARE * database_bytes)
            if not is_worth_it or grown_bytes > QUIET_SHARE * dead_bytes:
                return None
            self._bounds = _bounds(sorted(sizes), database_bytes // SLICE_BYTES + 1)
        return self._bounds.pop(0), self._bounds[0]


def _bounds(partitions: list[int], slices: int) -> list[bytes]:
    """Return unused disk keys that divide the partitions into about `slices` ranges."""
    step = max(len(partitions) // slices, 1)
    ends = [copy_key(partition, "") + b"\xff" for partition in partitions[step - 1 : -1 : step]]
    return [b"", *ends, END]
