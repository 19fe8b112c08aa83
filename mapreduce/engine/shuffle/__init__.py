"""The shuffle: partition, combine, sort, spill, store as pieces, merge, group.

Read `contract` first: it states what the shuffle guarantees. The packages `pairs`, `lines`
and `tables` implement it. In this package a *run* is a sorted batch of pairs, as in an
external merge sort. Map tasks send pieces to reduce tasks: a `Piece` is the part of a map
attempt's run that belongs to one partition. Both sides have a memory limit. `blocks`
describes the stored format, and docs/internals/shuffle.md explains the whole path of a pair.

A *block* is the compressed, checksummed unit in which pieces are stored. A key's *rank* is the
value by which the key is sorted. To *fold* is to reduce a key's values to a single value, for
example with a combiner of two arguments.
"""

from importlib import import_module
from typing import TYPE_CHECKING

if not TYPE_CHECKING:

    def __getattr__(name):
        # Import lazily, because a master needs little of this package besides `pieces`.
        if name not in ("Collector", "Fold", "LineCollector", "LinePairs", "by_map", "grouped"):
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(import_module(f"{__name__}.standalone"), name)
