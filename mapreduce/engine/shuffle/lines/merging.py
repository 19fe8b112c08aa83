"""The reduce side for lines: the pieces are written to the local disk, and GNU `sort` merges."""

import itertools
import operator
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path

from mapreduce.engine.shuffle.blocks import unpacked
from mapreduce.engine.shuffle.lines.sort import can_sort, merged
from mapreduce.engine.shuffle.lines.text import whole_lines
from mapreduce.engine.shuffle.piece_reader import Fetched, decode_block
from mapreduce.engine.shuffle.pieces import LineForm, Piece
from mapreduce.engine.shuffle.spill_files import written


def mergeable_form(pieces: Iterable[Piece]) -> LineForm | None:
    """Return the line format that all pieces share, if GNU `sort` can merge them.

    Returns None if the formats differ, the pieces are not lines, or GNU `sort` is unavailable.
    """
    forms = {piece.lines for piece in pieces}
    form = forms.pop() if len(forms) == 1 else None
    return form if form is not None and can_sort(form) else None


def merged_lines(blocks: Iterable[Fetched], form: LineForm, scratch: Path) -> Iterator[bytes]:
    """Write all pieces to the local disk, merge them by key, and yield blocks of whole lines.

    Lines with equal keys are ordered by map task, and then by when they were emitted.
    """
    with tempfile.TemporaryDirectory(
        prefix="lines-", dir=scratch, ignore_cleanup_errors=True
    ) as folder:
        runs = itertools.groupby(blocks, operator.itemgetter(0))
        files = [
            written(
                Path(folder, f"{number}"), (decode_block(block, unpacked).text for block in run)
            )
            for number, (_, run) in enumerate(runs)
        ]
        yield from whole_lines(merged(files, form))
