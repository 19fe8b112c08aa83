"""Spill files: sorted runs of pairs that a reduce task writes to disk when memory is full.

A run is a file of frames: the length of a block (4 bytes, big-endian), then the block.
"""

import shutil
import struct
import tempfile
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import TypeVar

from mapreduce.data.merge_passes import merge_in_passes
from mapreduce.engine.shuffle.blocks import BLOCK_BYTES, Block, CorruptBlock
from mapreduce.errors import ScratchFailed

FAN_IN = 64
"""The maximum number of sorted runs per merge. A merge holds one block of each in memory."""
_MIN_BLOCK_BYTES = 16 << 10
_LENGTH = struct.Struct(">I")
Content = TypeVar("Content")


class Runs:
    """A set of spill files in a temporary folder in `scratch`, which `close` removes."""

    def __init__(self, scratch: Path) -> None:
        self.failure: Exception | None = None
        """An error to raise again, because user code may have caught it while reading values."""
        self._runs: list[Path] = []
        self._scratch = scratch
        self._folder: Path | None = None
        self._created = 0

    def close(self) -> None:
        """Delete all spill files."""
        if self._folder is not None:
            shutil.rmtree(self._folder, ignore_errors=True)

    def _merge_in_passes(self, merge: Callable[[list[Path]], Iterable[Block]]) -> None:
        """Merge spill files until at most `FAN_IN` are left."""

        def replace(runs: list[Path]) -> Path:
            merged = self._store_run(merge(runs))
            for run in runs:
                run.unlink()
            return merged

        self._runs = merge_in_passes(self._runs, FAN_IN, replace)

    def _store_run(self, run: Iterable[Block]) -> Path:
        """Write blocks to a new spill file. Raises `ScratchFailed` if the disk is full."""
        if self._folder is None:
            self._folder = Path(tempfile.mkdtemp(prefix="runs-", dir=self._scratch))
        path = self._folder / f"run-{self._created:05d}"
        self._created += 1
        try:
            return written(path, (_LENGTH.pack(len(block.data)) + block.data for block in run))
        except ScratchFailed as error:
            path.unlink(missing_ok=True)
            self.failure = error
            raise

    def _blocks(self, run: Path, decode: Callable[[bytes], Content]) -> Iterator[Content]:
        """Yield the decoded blocks of a spill file.

        The file is reopened for each block, because a merge may read more files than the
        task's open file limit allows.
        """
        position = 0
        try:
            while True:
                with run.open("rb") as file:
                    file.seek(position)
                    if not (head := file.read(_LENGTH.size)):
                        return
                    data = file.read(_LENGTH.unpack(head)[0])
                    position = file.tell()
                yield decode(data)
        except (OSError, CorruptBlock, struct.error) as error:
            self.failure = ScratchFailed(run, f"it can't be read again ({error!r})")
            raise self.failure from error


def block_bytes_for(memory_bytes: int) -> int:
    """Return the block size at which a merge of `FAN_IN` files needs about `memory_bytes`."""
    return min(BLOCK_BYTES, max(_MIN_BLOCK_BYTES, memory_bytes // FAN_IN))


def written(file: Path, texts: Iterable[bytes]) -> Path:
    """Write `texts` to a new file. Raises `ScratchFailed`, for example if the disk is full."""
    size_bytes = 0
    try:
        with file.open("wb") as opened:
            for text in texts:
                size_bytes += len(text)
                opened.write(text)
    except OSError as error:
        reason = f"{error.strerror} after {size_bytes:,} bytes"
        raise ScratchFailed(file, reason) from error
    return file
