"""Entry points of the reduce side, which group pieces of pairs, lines or tables.

Each function is a `Gather` that chooses the implementation that fits the pieces.
"""

import itertools
from collections.abc import Iterable, Iterator
from typing import Any

from mapreduce.api import Context
from mapreduce.data.columnar.stream import TableStream, has_kernels
from mapreduce.engine.shuffle.blocks import unpacked
from mapreduce.engine.shuffle.contract import GroupingOptions
from mapreduce.engine.shuffle.lines.merging import mergeable_form, merged_lines
from mapreduce.engine.shuffle.lines.text import LineGroups
from mapreduce.engine.shuffle.pairs.grouping import SortedGroups
from mapreduce.engine.shuffle.piece_reader import decode_block, read_ahead
from mapreduce.engine.shuffle.pieces import Fetch, Group, Piece
from mapreduce.engine.shuffle.tables.key_ranges import key_ranges


def group_by_key(pieces: Iterable[Piece], fetch: Fetch, **options: Any) -> Iterator[Group]:
    """Fetch the pieces of a partition, and group their values by key, in the order of `ordering`.

    Values are in order of map task and emission, unless `ordering` sorts them. The first group is
    returned after all pieces were fetched.
    """
    pieces = list(pieces)
    grouping = GroupingOptions(**options)
    blocks = grouping.progress.reading(read_ahead(pieces, fetch))
    if form := mergeable_form(pieces):
        lines = merged_lines(blocks, form, grouping.scratch)
        return LineGroups(grouping.progress.merging_lines(lines, form), form)
    return SortedGroups((decode_block(block, unpacked) for block in blocks), grouping)


def group_by_map(pieces: Iterable[Piece], fetch: Fetch, **options: Any) -> Iterator[Group]:
    """Fetch the pieces of a partition, and group their pairs by map task.

    The key of a group is the name of the task, such as "map-00003".

    The pairs of a task are sorted by key; pairs with equal keys are in order of emission. Each
    task's pieces are fetched when its group is read, so only one task's pairs are in memory.
    """
    grouping = GroupingOptions(**options)
    blocks = grouping.progress.reading(read_ahead(pieces, fetch))
    for map_index, map_blocks in itertools.groupby(blocks, lambda block: block[0].map_index):
        groups = SortedGroups((decode_block(block, unpacked) for block in map_blocks), grouping)
        yield f"map-{map_index:05d}", ((key, value) for key, values in groups for value in values)


def reduce_or_group(
    aggregate: str, pieces: Iterable[Piece], fetch: Fetch, **options: Any
) -> Iterator[Group]:
    """Apply the named reducer `aggregate` to pieces that are tables, or else group by key.

    The result is a `ReducedGroups` if the reducer has been applied.
    """
    pieces = list(pieces)
    if not _are_tables(pieces):
        return group_by_key(pieces, fetch, **options)
    from mapreduce.engine.shuffle.tables.reducing import reduce_tables  # it needs pyarrow

    return reduce_tables(aggregate, pieces, fetch, GroupingOptions(**options))


def group_in_ranges(
    context: Context, pieces: Iterable[Piece], fetch: Fetch, **options: Any
) -> Iterator[Group]:
    """Merge the tables of a `Dataset` into a `TableStream` of `KeyRange`s.

    Falls back to `group_by_key` unless all pieces are tables.
    """
    pieces = list(pieces)
    grouping = GroupingOptions(**options)
    if not _are_tables(pieces):
        if any(piece.is_table for piece in pieces):
            context._engine.reasons_for_rows.add("some map tasks have sent rows")
        return group_by_key(pieces, fetch, **options)
    blocks = grouping.progress.reading(read_ahead(pieces, fetch))
    return TableStream(
        key_ranges((decode_block(block, unpacked) for block in blocks), grouping), context
    )


def _are_tables(pieces: list[Piece]) -> bool:
    return bool(pieces) and all(piece.is_table for piece in pieces) and has_kernels()
