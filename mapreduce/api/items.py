"""`Items`: Python objects as the input of a job, and the side file that brings them to the tasks.

    file   = *offset *block
    offset = where a block begins (8 bytes, big-endian), one for each block
    block  = a pickled list of `per_task` items

A map task reads one block, or several if its mapper is async.
"""

import hashlib
import io
import itertools
import pickle
import reprlib
from collections.abc import Iterable
from types import FunctionType
from typing import Any, BinaryIO

from mapreduce.api.option_values import as_count
from mapreduce.errors import JobError

TASKS = 32
"""The default maximum number of map tasks among which the items are divided."""
OFFSET_BYTES = 8


class Items:
    """Python objects as the input of a job. The records are pairs (index, item).

    Args:
        items: The objects. They are pickled immediately, so later changes have no effect.
        per_task: Number of items per map task. By default there are at most 32 tasks.

    Raises:
        JobError: The items can't be pickled.

    Examples:
        >>> Items(["to be", "or not"]), Items(range(1000), per_task=100)
        (<Items: 2, 1 per task>, <Items: 1,000, 100 per task>)
    """

    def __init__(self, items: Iterable[Any], per_task: int | None = None) -> None:
        if isinstance(items, str | bytes) or not isinstance(items, Iterable):
            raise JobError(f"Items takes a list or another iterable, not {reprlib.repr(items)}")
        if per_task is not None:
            per_task = as_count("per_task", per_task, 1)
        listed = list(items)
        self.count = len(listed)
        """The number of items."""
        self.per_task = per_task or max(1, -(-self.count // TASKS))
        self._has_chosen_tasks = per_task is not None
        """True if the user has given `per_task`."""
        self._names: set[tuple[str, str]] = set()
        """The classes and functions that the items need, as (module, name)."""
        starts = range(0, self.count, self.per_task)
        blocks = [self._pickled(listed[start : start + self.per_task]) for start in starts]
        self._content = b"".join([block_index(list(map(len, blocks))), *blocks])
        """The bytes of the side file that carries the pickled items to the tasks."""
        self._digest = hashlib.sha256(self._content).hexdigest()[:32]
        """A hash of `_content`, which identifies the side file."""

    def __repr__(self) -> str:
        return f"<Items: {self.count:,}, {self.per_task:,} per task>"

    def _pickled(self, block: list[Any]) -> bytes:
        file = io.BytesIO()
        try:
            _Pickler(file, self._names).dump(block)
        except Exception as error:  # an object's own methods may raise anything
            raise JobError(
                f"the items can't be pickled: {error}; use plain data, or objects of classes that "
                "are defined at the top level of a module"
            ) from error
        return file.getvalue()


def block_index(block_sizes: list[int]) -> bytes:
    """Return the offsets that precede blocks of the given sizes in a side file."""
    # An empty list still has one offset, which points to the end of the file.
    first = OFFSET_BYTES * max(1, len(block_sizes))
    offsets = itertools.accumulate(block_sizes[:-1], initial=first)
    return b"".join(offset.to_bytes(OFFSET_BYTES) for offset in offsets)


def seek_block(file: BinaryIO, index: int) -> None:
    """Move to the beginning of a block in a file with `Items._content`."""
    file.seek(index * OFFSET_BYTES)
    file.seek(int.from_bytes(file.read(OFFSET_BYTES)))


class _Pickler(pickle.Pickler):
    """A pickler that records in `names` each class and function that the pickle refers to."""

    def __init__(self, file: BinaryIO, names: set[tuple[str, str]]) -> None:
        super().__init__(file, protocol=5)
        self._names = names

    def reducer_override(self, value: Any) -> Any:
        if isinstance(value, type | FunctionType):
            self._names.add((value.__module__, value.__qualname__.partition(".")[0]))
        return NotImplemented
