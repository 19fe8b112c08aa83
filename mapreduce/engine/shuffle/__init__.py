"""The shuffle: partition, combine, sort, spill, store as pieces, merge, group.

`contract` says what the shuffle promises; the folders `pairs`, `lines` and `tables` implement it.
The map side and the reduce side exchange pieces: a `Piece` is one run of one map attempt for one
partition. Both sides have a memory limit. `blocks` describes the stored format;
docs/internals/shuffle.md explains the whole path of a pair.
"""

from importlib import import_module
from typing import TYPE_CHECKING

if not TYPE_CHECKING:

    def __getattr__(name):
        # Lazy, because a master needs `pieces` and little else of this package.
        if name not in ("Collector", "Fold", "LineCollector", "LinePairs", "by_map", "grouped"):
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(import_module(f"{__name__}.standalone"), name)
