"""Estimates whether restored data will fit on the disks of a cluster.

The estimate assumes that data spreads evenly over the partitions, and ignores the compression
and overhead of the storage engines.

Copies that `dynamo cp` made of a file over 256 KiB share their chunks, and need no extra space.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple


class Volume(NamedTuple):
    """A file system, with the nodes that have their folders on it."""

    nodes: tuple[str, ...]
    copies: float
    """The bytes that this volume stores for each byte written to the cluster."""
    available_bytes: int
    """The volume's free space, minus the reserve that nodes keep free."""

    def needed_bytes(self, new_bytes: int) -> int:
        return round(self.copies * new_bytes)


def volumes(
    statuses: Iterable[Mapping[str, Any]],
    preference_lists: Sequence[Sequence[str]],
    reserve_bytes: int,
) -> list[Volume]:
    """Group the nodes by the file system that they use, based on their `statuses`."""
    partitions = Counter(node for nodes in preference_lists for node in nodes)
    free_bytes: dict[str, dict[str, int]] = defaultdict(dict)
    for status in statuses:
        if status["name"] in partitions:
            free_bytes[status["disk"]["volume"]][status["name"]] = status["disk"]["free_bytes"]
    return [
        Volume(
            tuple(sorted(by_node)),
            sum(partitions[node] for node in by_node) / len(preference_lists),
            max(min(by_node.values()) - reserve_bytes, 0),
        )
        for by_node in free_bytes.values()
    ]


def too_small(volumes: Iterable[Volume], new_bytes: int) -> list[Volume]:
    return sorted(v for v in volumes if v.needed_bytes(new_bytes) > v.available_bytes)
