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
from mapreduce.engine.shuffle.runs import written


def mergeable_form(pieces: Iterable[Piece]) -> LineForm | None:
    """The form of the lines in all pieces. None if the pieces have different forms or are not
    lines, or if this machine has no GNU `sort`."""
    forms = {piece.lines for piece in pieces}
    form = forms.pop() if len(forms) == 1 else None
    return form if form is not None and can_sort(form) else None


def merged_lines(blocks: Iterable[Fetched], form: LineForm, scratch: Path) -> Iterator[bytes]:
    """Merge the lines of all pieces by key, once all are on the local disk. Returns blocks of whole
    lines; those with equal keys are in order of map task and emission."""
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
