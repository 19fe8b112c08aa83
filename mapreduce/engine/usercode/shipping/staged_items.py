"""Stages a long stream of items in a temporary file, which has the layout of `Items._content`."""

import hashlib
import itertools
import os
import shutil
import sys
import tempfile
import weakref
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from mapreduce.api.items import Items, block_index
from mapreduce.data import batching
from mapreduce.engine.processes import scratch
from mapreduce.errors import JobError

MAX_HELD_BYTES = 32 << 20
"""A stream that ends within this estimated size is kept in memory."""
TASK_BYTES = 4 << 20
"""The approximate default size of one task's items in a longer stream."""


def staged(stream: Iterator[Any], per_task: int | None) -> Items:
    """Read a stream to its end, and return its items as the input of a job."""
    head = batching.Batcher(MAX_HELD_BYTES).take(stream, sys.maxsize)
    if not (following := list(itertools.islice(stream, 1))):
        return Items(head, per_task)
    # With a power of two, a small change of the data rarely moves the boundaries between tasks,
    # which would prevent reuse.
    default = 1 << (batching.fitting(len(head), MAX_HELD_BYTES, TASK_BYTES) - 1).bit_length()
    items = StagedItems(itertools.chain(head, following, stream), per_task or default)
    items._has_chosen_tasks = per_task is not None
    return items


class StagedItems(Items):
    """Items whose side file is at `path`, not in `_content`. It is deleted with this object."""

    def __init__(self, stream: Iterator[Any], per_task: int) -> None:
        super().__init__((), per_task)
        scratch.remove_abandoned("")
        folder, lock = scratch.create("")
        remove = weakref.finalize(self, _remove, folder, lock, os.getpid())
        self.path = Path(folder, "items")
        try:
            self._write(stream)
        except BaseException as error:
            remove()  # a notebook keeps the traceback, and with it this object
            if isinstance(error, OSError) and error.errno:
                raise JobError(
                    f"the rows can't be staged in {Path(folder).parent}: {error.strerror}; set "
                    "TMPDIR to a folder with more free space"
                ) from error
            raise

    def _write(self, stream: Iterator[Any]) -> None:
        # The index precedes the blocks, but its length is known only after the last block.
        with tempfile.TemporaryFile(dir=self.path.parent) as blocks, self.path.open("w+b") as file:
            sizes = []
            while block := list(itertools.islice(stream, self.per_task)):
                self.count += len(block)
                sizes.append(blocks.write(self._pickled(block)))
            file.write(block_index(sizes))
            blocks.seek(0)
            shutil.copyfileobj(blocks, file)
            self.size_bytes = file.tell()
            file.seek(0)
            self._digest = hashlib.file_digest(file, "sha256").hexdigest()[:32]


def _remove(folder: str, lock: int, owner_pid: int) -> None:
    if os.getpid() == owner_pid:  # a forked child must not delete its parent's file
        scratch.remove(folder)
        os.close(lock)
