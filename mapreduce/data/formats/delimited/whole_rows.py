"""Cuts blocks of lines where rows end, so that pyarrow or Python can parse each block alone."""

import csv
import itertools
from collections.abc import Callable, Iterator

from mapreduce.data.formats.text.textfile import TextBlock

MAX_ROW_BYTES = 4 << 20
"""The maximum distance to search for a row's end, even if the csv module allows longer fields."""

EndOfRows = Callable[[TextBlock], int]
"""A function that returns how many leading bytes of a block are certainly whole rows."""


def cut(
    blocks: Iterator[TextBlock], end_of_rows: EndOfRows
) -> Iterator[TextBlock | Iterator[TextBlock]]:
    """Yield blocks of whole rows, in which no field exceeds the csv module's limit.

    If the end of a row can't be found, all remaining blocks are yielded as one iterator.
    """
    row_bytes = min(csv.field_size_limit(), MAX_ROW_BYTES)
    rest: TextBlock | None = None
    for block in blocks:
        if rest:
            position = block.position - len(rest.data)
            block = block._replace(position=position, data=rest.data + block.data)
        end = 0
        while size := end_of_rows(slice_block(block, end, end + row_bytes)):
            end += size
        if end:
            yield slice_block(block, 0, end)
        rest = slice_block(block, end) if end < len(block.data) else None
        if rest and len(rest.data) >= row_bytes:
            break
    if rest:
        yield itertools.chain([rest], blocks)


def first(blocks: Iterator[TextBlock], end_of_rows: EndOfRows) -> Iterator[TextBlock]:
    """Return enough of the leading blocks to be sure that they contain the first row."""
    piece = next(cut(blocks, end_of_rows), iter(()))
    return iter([piece]) if isinstance(piece, TextBlock) else piece


def slice_block(block: TextBlock, start: int, stop: int | None = None) -> TextBlock:
    return block._replace(position=block.position + start, data=block.data[start:stop])
