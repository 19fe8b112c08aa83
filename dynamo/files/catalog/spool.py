"""Buffers the manifests of many files in a temporary file.

A delete or a move reads all manifests first, so that a refusal changes nothing and files
written later are left alone. The manifests may not fit in memory, because they include the
contents of small files.

The file is in `TMPDIR`. If that disk is more than 90% full, the manifests are kept in memory
instead. In addition, `mv`, `cp` and fsspec's `rm` need about 1 KB of memory for each path.
"""

import os
import pickle
import shutil
import tempfile
import weakref
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import IO, Generic, TypeAlias, TypeVar

from dynamo.files.catalog import calls

MIN_FREE_FRACTION = 0.1
"""The fraction of the disk that spooling leaves free, because a node may store data there."""

Value = TypeVar("Value")


class Spool(Generic[Value]):
    """A disk-backed sequence of (key, value) pairs that can be iterated like a dict.

    There is no lookup by key. The keys of `items` must be unique.

    >>> spool = Spool((str(number), number) for number in range(2500))
    >>> len(spool), sum(number for _, number in spool.items())
    (2500, 3123750)
    """

    def __init__(self, items: Iterable[tuple[str, Value]]) -> None:
        self._file: IO[bytes] | None = None
        self._batches: list[bytes | range] = []
        """Each batch as a pickle, or as its byte range in the file. The first is kept in memory."""
        self._count = 0
        for batch in calls.in_batches(items):
            data = pickle.dumps(batch)
            self._batches.append(self._spill(data) if self._batches else data)
            self._count += len(batch)

    def _spill(self, data: bytes) -> bytes | range:
        """Write `data` to the temporary file and return its byte range.

        If the disk is nearly full, return `data` itself, because deletes must still work then.
        """
        with suppress(OSError):
            disk = shutil.disk_usage(tempfile.gettempdir())
            if disk.free - len(data) < MIN_FREE_FRACTION * disk.total:
                return data
            if self._file is None:
                self._file = tempfile.TemporaryFile(buffering=0)  # noqa: SIM115
                weakref.finalize(self, self._file.close)
            start = self._file.tell()
            if self._file.write(data) == len(data):
                return range(start, start + len(data))
        return data

    def _load(self, batch: bytes | range) -> bytes:
        if isinstance(batch, bytes):
            return batch
        assert self._file
        return os.pread(self._file.fileno(), len(batch), batch.start)

    def items(self) -> Iterator[tuple[str, Value]]:
        for batch in self._batches:
            yield from pickle.loads(self._load(batch))

    def __iter__(self) -> Iterator[str]:
        return (key for key, _ in self.items())

    def __len__(self) -> int:
        return self._count


ByPath: TypeAlias = Mapping[str, Value] | Spool[Value]


def batches_of(by_path: ByPath[Value]) -> Iterator[dict[str, Value]]:
    return map(dict, calls.in_batches(by_path.items()))
