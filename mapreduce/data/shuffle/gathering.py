"""The reduce side: each function is a `Gather`, and chooses the shuffle that fits the pieces."""

import itertools
from collections.abc import Iterable, Iterator
from typing import Any

from mapreduce.api import Context
from mapreduce.data.columnar.stream import TableStream, has_kernels
from mapreduce.data.pieces import Fetch, Group, Piece
from mapreduce.data.shuffle.blocks import unpacked
from mapreduce.data.shuffle.contract import GroupingOptions
from mapreduce.data.shuffle.lines.merging import mergeable_form, merged_lines
from mapreduce.data.shuffle.lines.text import LineGroups
from mapreduce.data.shuffle.pairs.grouping import SortedGroups
from mapreduce.data.shuffle.piece_reader import opened, read_ahead
from mapreduce.data.shuffle.tables.key_ranges import key_ranges


def grouped(pieces: Iterable[Piece], fetch: Fetch, **options: Any) -> Iterator[Group]:
    """The keys of one partition with all their values, in the order of `ordering`.

    Values are in order of map task and emission, unless `ordering` sorts them. The first group is
    returned after all pieces were fetched.
    """
    pieces, chosen = list(pieces), GroupingOptions(**options)
    blocks = chosen.progress.reading(read_ahead(pieces, fetch))
    if form := mergeable_form(pieces):
        lines = merged_lines(blocks, form, chosen.scratch)
        return LineGroups(chosen.progress.merging_lines(lines, form), form)
    return SortedGroups((opened(block, unpacked) for block in blocks), chosen)


def by_map(pieces: Iterable[Piece], fetch: Fetch, **options: Any) -> Iterator[Group]:
    """The pairs of one partition, grouped by map task. The key of a group is the name of the task,
    such as "map-00003".

    The pairs of a task are sorted by key; pairs with equal keys are in order of emission. Each
    task's pieces are fetched when its group is read, so only one task's pairs are in memory.
    """
    chosen = GroupingOptions(**options)
    blocks = chosen.progress.reading(read_ahead(pieces, fetch))
    for map_index, its_blocks in itertools.groupby(blocks, lambda block: block[0].map_index):
        groups = SortedGroups((opened(block, unpacked) for block in its_blocks), chosen)
        yield f"map-{map_index:05d}", ((key, value) for key, values in groups for value in values)


def reduced_or_grouped(
    aggregate: str, pieces: Iterable[Piece], fetch: Fetch, **options: Any
) -> Iterator[Group]:
    """The same as `grouped`, for the reducer with the name `aggregate`. The result is
    `ReducedGroups` if the pieces can be reduced in columns."""
    pieces = list(pieces)
    if not _are_tables(pieces):
        return grouped(pieces, fetch, **options)
    from mapreduce.data.shuffle.tables.reducing import reduced  # it needs pyarrow

    return reduced(aggregate, pieces, fetch, GroupingOptions(**options))


def ranges_or_grouped(
    context: Context, pieces: Iterable[Piece], fetch: Fetch, **options: Any
) -> Iterator[Group]:
    """The same as `grouped`, for a `Dataset`. If all pieces are tables, the result is a
    `TableStream` whose parts are `KeyRange`s."""
    pieces, chosen = list(pieces), GroupingOptions(**options)
    if not _are_tables(pieces):
        if any(piece.is_table for piece in pieces):
            context.reasons_for_rows.add("some map tasks have sent rows")
        return grouped(pieces, fetch, **options)
    blocks = chosen.progress.reading(read_ahead(pieces, fetch))
    return TableStream(key_ranges((opened(block, unpacked) for block in blocks), chosen), context)


def _are_tables(pieces: list[Piece]) -> bool:
    return bool(pieces) and all(piece.is_table for piece in pieces) and has_kernels()
