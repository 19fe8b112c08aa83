"""The shuffle: partition, combine, sort, spill, store as pieces, merge, group.

`contract` says what the shuffle promises; the folders `pairs`, `lines` and `tables` implement it.
The map side and the reduce side exchange pieces: a `Piece` is one run of one map attempt for one
partition. Both sides have a memory limit. `blocks` describes the stored format;
docs/internals/shuffle.md explains the whole path of a pair.
"""

from mapreduce.data.pieces import Fetch, Group, LineForm, Piece
from mapreduce.data.shuffle.columns import (
    Copies,
    Files,
    ReducedGroups,
    Repeated,
    Results,
    TextLines,
)
from mapreduce.data.shuffle.combining import CombineAll, Combiner, Fold
from mapreduce.data.shuffle.contract import Gather
from mapreduce.data.shuffle.gathering import (
    group_by_key,
    group_by_map,
    group_in_ranges,
    reduce_or_group,
)
from mapreduce.data.shuffle.lines.collector import can_be_sorted
from mapreduce.data.shuffle.lines.text import LineGroups, LinePairs, Lines, whole_lines
from mapreduce.data.shuffle.pairs.core import IS_COMPILED
from mapreduce.data.shuffle.pairs.grouping import SortedGroups
from mapreduce.data.shuffle.partial_aggregation import aggregate_of, partial_aggregation
from mapreduce.data.shuffle.partitioning import HashPartitioner, Partitioning
from mapreduce.data.shuffle.piece_writer import PieceWriter
from mapreduce.data.shuffle.progress import ReduceProgress
from mapreduce.data.shuffle.standalone import Collector, LineCollector

CORE = "compiled" if IS_COMPILED else "python"
"""What this process has for the shuffle of pairs."""

grouped, by_map = group_by_key, group_by_map
"""Earlier names, for programs that use the shuffle without a job."""

__all__ = [
    "CORE",
    "Collector",
    "CombineAll",
    "Combiner",
    "Copies",
    "Fetch",
    "Files",
    "Fold",
    "Gather",
    "Group",
    "HashPartitioner",
    "LineCollector",
    "LineForm",
    "LineGroups",
    "LinePairs",
    "Lines",
    "Partitioning",
    "Piece",
    "PieceWriter",
    "ReduceProgress",
    "ReducedGroups",
    "Repeated",
    "Results",
    "SortedGroups",
    "TextLines",
    "aggregate_of",
    "by_map",
    "can_be_sorted",
    "group_by_key",
    "group_by_map",
    "group_in_ranges",
    "grouped",
    "partial_aggregation",
    "reduce_or_group",
    "whole_lines",
]
