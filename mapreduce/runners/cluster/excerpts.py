"""Partial copies of local inputs, uploaded for jobs that read only the first records.

The excerpt of a step's inputs has their first files, the beginning and the end of the next one, and
nothing of the others. It needs the end because Parquet files and zip archives have an index there.
"""

import io
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, BinaryIO

from mapreduce.data.held_files import open_safely
from mapreduce.data.slices import COMPLETE, Missing

FILE_BYTES = 16 << 10
"""The minimum size that a file is counted as, because each file costs a request."""
END_SHARE = 8
"""An excerpt includes the last `first_bytes // END_SHARE` bytes of the file that it cuts."""


def missing_ranges(sizes: Iterable[int], first_bytes: int) -> Iterator[Missing]:
    """Yield the byte range to omit from each file, so that about `first_bytes` remain in total.

    If `first_bytes` is 0, nothing is omitted.

    >>> list(missing_ranges([30_000, 500_000, 10], first_bytes=80_000))
    [(0, 0), (50000, 490000), (0, 10)]
    """
    left = first_bytes
    for size in sizes:
        start, stop = (left, size - first_bytes // END_SHARE) if left > 0 else (0, size)
        yield (start, stop) if first_bytes and start < stop else COMPLETE
        left -= max(size, FILE_BYTES)


def opened(path: Path, missing: Missing) -> BinaryIO:
    """Open a file for reading, skipping the byte range `missing`."""
    file = open_safely(path)
    return file if missing == COMPLETE else io.BufferedReader(_Excerpt(file, missing))


class _Excerpt(io.RawIOBase):
    def __init__(self, file: io.BufferedReader, missing: Missing) -> None:
        self._file = file
        self._start, self._stop = missing

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        before = self._start - self._file.tell()
        if before == 0:
            self._file.seek(self._stop)
        return self._file.readinto(memoryview(buffer)[:before] if before > 0 else buffer)

    def close(self) -> None:
        self._file.close()
        super().close()
