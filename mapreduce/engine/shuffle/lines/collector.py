"""The map side for lines: GNU `sort` sorts the output of an executable.

The output is written to a file unchanged. When the file is large enough, it is sorted in the
background while the executable continues. Then it is stored as a run, with a piece for each
partition. Python processes single lines only to compute their partitions, if there are several. A
combiner gets the sorted lines of a run, and its output is sorted again.
"""

import tempfile
from collections import Counter, deque
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import BinaryIO, TypeGuard

from mapreduce.api import Pair
from mapreduce.engine.shuffle.blocks import encoded_lines
from mapreduce.engine.shuffle.columns import Repeated
from mapreduce.engine.shuffle.combining import CombineAll
from mapreduce.engine.shuffle.lines.sort import Sorting, blocks_of, can_sort
from mapreduce.engine.shuffle.lines.text import LineGroups, LinePairs, Lines, whole_lines
from mapreduce.engine.shuffle.partitioning import Partitioning
from mapreduce.engine.shuffle.piece_writer import PieceWriter
from mapreduce.engine.shuffle.pieces import MEMORY_BYTES, LineForm, Piece
from mapreduce.engine.shuffle.spill_files import written
from mapreduce.errors import ScratchFailed

RUN_BYTES = 8 << 20
"""The number of bytes that are sorted at a time if there is a single partition.

With several partitions a sorted run may be larger, because it is divided into pieces.
"""
_SORTS = 2
"""The number of runs that are sorted in parallel while the executable writes the next one."""
_MEMORY_SHARE = 8
"""A sorted run takes at most 1/8 of the memory limit, as `sort` needs several times its size."""


def can_be_sorted(pairs: Iterable[Pair]) -> TypeGuard[LinePairs]:
    """Return True if the pairs are lines that `LineCollector` should handle.

    If all lines in the first block have the same value, as in a word count,
    `PairCollector` is faster because it only counts them.
    """
    if not isinstance(pairs, LinePairs) or isinstance(pairs.first().columns().values, Repeated):
        return False
    return can_sort(pairs.form)


class LineCollector:
    """Collects the output lines of one map attempt and stores them as pieces.

    All lines, including the combiner's output, must have the key format `form`. Always call
    `close` at the end, even after an error.

    >>> import contextlib, tempfile
    >>> stored, lines = [], LinePairs([b"to\\t1\\nor\\t1\\n", b"be\\t2\\n"])
    >>> with tempfile.TemporaryDirectory() as folder:
    ...     into = {"form": lines.form, "scratch": Path(folder)}
    ...     writer = PieceWriter(0, 1, lambda *block: stored.append(block))
    ...     collector = LineCollector(writer, Partitioning(1), **into)
    ...     with contextlib.closing(collector):
    ...         collector.collect(lines)
    ...         [(piece.partition, piece.records) for piece in collector.finish()]
    [(0, 3)]
    """

    def __init__(
        self,
        writer: PieceWriter,
        partitioning: Partitioning,
        *,
        form: LineForm,
        scratch: Path,
        combine: CombineAll | None = None,
        memory_bytes: int = MEMORY_BYTES,
    ) -> None:
        self.counters = Counter[str]()
        """Job counters. `spills` counts the sorted runs that reached their size limit."""
        self._writer = writer
        self._partitioning = partitioning
        self._form = form
        self._combine = combine
        self._memory_bytes = memory_bytes
        share = memory_bytes // _MEMORY_SHARE
        self._run_bytes = min(RUN_BYTES, share) if partitioning.partitions == 1 else share
        self._folder = tempfile.TemporaryDirectory(
            prefix="lines-", dir=scratch, ignore_cleanup_errors=True
        )
        self._lines: BinaryIO | None = None
        self._size_bytes = 0
        self._sorting: deque[Sorting] = deque()
        self._opened = 0

    def collect(self, pairs: Iterable[Pair]) -> None:
        """Collect pairs that pass `can_be_sorted`. Raises `ScratchFailed` on a full disk."""
        assert isinstance(pairs, LinePairs)
        for lines in pairs.lines():
            if self._size_bytes >= self._run_bytes:
                self.counters["spills"] += 1
                self._sort()
                self.counters["spilled_records"] = self.counters["map_output_records"]
            self.counters["map_output_records"] += lines.records
            self._write(lines.text)

    def finish(self) -> tuple[Piece, ...]:
        """Sort and store the remaining lines, and return all pieces by run and partition."""
        self._sort()
        self._store_sorted()
        return self._writer.pieces

    def close(self) -> None:
        """Kill running sorts and remove all files."""
        if self._lines is not None:
            self._lines.close()
        for sorting in self._sorting:
            sorting.close()
        self._folder.cleanup()

    def _write(self, text: bytes) -> None:
        if self._lines is None:
            self._opened += 1
            path = Path(self._folder.name, f"run-{self._opened:05d}")
            self._lines = path.open("wb", buffering=0)
        try:
            view = memoryview(text)
            while view:
                view = view[self._lines.write(view) :]
        except OSError as error:
            reason = f"{error.strerror} after {self._size_bytes:,} bytes"
            raise ScratchFailed(Path(self._lines.name), reason) from error
        self._size_bytes += len(text)

    def _sort(self) -> None:
        """Start sorting the current file, first waiting if `_SORTS` sorts are in progress."""
        if self._lines is not None:
            self._store_sorted(_SORTS - 1)
            self._lines.close()
            self._sorting.append(self._start_sort(Path(self._lines.name)))
            self._lines = None
            self._size_bytes = 0

    def _start_sort(self, unsorted: Path) -> Sorting:
        return Sorting(unsorted, self._form, self._memory_bytes // (2 * _SORTS))

    def _store_sorted(self, remaining: int = 0) -> None:
        """Finish the oldest sorts and store their output, until at most `remaining` are left."""
        while len(self._sorting) > remaining:
            file = self._sorting[0].finish()
            if self._combine is not None:
                self._sorting[0] = self._start_sort(self._combined(file, self._combine))
                file = self._sorting[0].finish()
            self._writer.runs += 1
            for partition, lines in enumerate(self._partitioned(file)):
                if lines:
                    self._writer.write(partition, encoded_lines(lines), self._form)
            self._sorting.popleft()
            file.unlink()

    def _combined(self, file: Path, combine: CombineAll) -> Path:
        """Pass sorted lines through the combiner, and write its output to a new, unsorted file."""

        def before() -> Iterator[bytes]:
            for text in whole_lines(blocks_of(file)):
                self.counters["combine_input_records"] += Lines(text, self._form).records
                yield text

        def after() -> Iterator[bytes]:
            pairs = combine.function(LineGroups(before(), self._form))
            assert isinstance(pairs, LinePairs)
            for lines in pairs.lines():
                self.counters["combine_output_records"] += lines.records
                yield lines.text

        combined = written(file.with_suffix(".combined"), after())
        file.unlink()
        return combined

    def _partitioned(self, file: Path) -> list[list[Lines]]:
        """Read a sorted file, and return a list of line blocks for each partition."""
        parts: list[list[Lines]] = [[] for _ in range(self._partitioning.partitions)]
        for text in whole_lines(blocks_of(file)):
            lines = Lines(text, self._form)
            if len(parts) == 1:
                parts[0].append(lines)
                continue
            texts = self._partitioning.divide(text.split(b"\n"), lines.keys())
            for part, part_lines in zip(parts, texts):
                if part_lines:
                    part_lines.append(b"")
                    part.append(Lines(b"\n".join(part_lines), self._form))
        return parts
