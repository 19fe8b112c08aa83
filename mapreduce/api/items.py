"""`Items`: Python objects as the input of a job, and the side file that brings them to the tasks.

    file   = size *offset *block
    size   = the number of items in each block but the last (8 bytes, big-endian)
    offset = where a block begins (8 bytes, big-endian), one for each block
    block  = a pickled list

A map task reads one block, or several if its mapper is async.
"""

import hashlib
import io
import itertools
import pickle
import reprlib
from collections.abc import Iterable, Iterator
from types import FunctionType
from typing import Any, BinaryIO

from mapreduce.errors import JobError

TASKS = 32
"""By default the items are divided among at most so many map tasks."""
NUMBER_BYTES = 8


class Items:
    """An input whose records are (index, item). The items are pickled at once, so later changes
    to them have no effect. `per_task` is the number of items for each map task.

    >>> Items(["to be", "or not"]), Items(range(1000), per_task=100)
    (<Items: 2, 1 per task>, <Items: 1,000, 100 per task>)
    """

    def __init__(self, items: Iterable[Any], per_task: int | None = None) -> None:
        if isinstance(items, str | bytes) or not isinstance(items, Iterable):
            raise JobError(f"Items takes a list or another iterable, not {reprlib.repr(items)}")
        if per_task is not None and not (isinstance(per_task, int) and per_task >= 1):
            raise JobError(f"per_task must be a whole number from 1, not {per_task!r}")
        listed = list(items)
        self.count = len(listed)
        self.per_task = per_task or max(1, -(-self.count // TASKS))
        self._is_open = per_task is None
        self.names: set[tuple[str, str]] = set()
        """The classes and functions that the items need, each as its module and its name there."""
        starts = range(0, self.count, self.per_task)
        blocks = [self._pickled(listed[start : start + self.per_task]) for start in starts]
        first = NUMBER_BYTES * (1 + len(blocks))
        head = self.per_task, *itertools.accumulate(map(len, blocks[:-1]), initial=first)
        self.content = b"".join([*(number.to_bytes(NUMBER_BYTES) for number in head), *blocks])
        self.digest = hashlib.sha256(self.content).hexdigest()[:32]

    def __repr__(self) -> str:
        return f"<Items: {self.count:,}, {self.per_task:,} per task>"

    def per_task_for(self, concurrency: int) -> int:
        """The items for a task that maps so many at a time: enough to keep all its calls busy.

        >>> Items(range(170)).per_task_for(0), Items(range(170)).per_task_for(50)
        (6, 54)
        """
        blocks = -(-concurrency // self.per_task) if self._is_open else 1
        return self.per_task * max(1, blocks)

    def _pickled(self, block: list[Any]) -> bytes:
        file = io.BytesIO()
        try:
            _Pickler(file, self.names).dump(block)
        except Exception as error:  # an object's own methods may raise anything
            raise JobError(
                f"the items can't be pickled: {error}; use plain data, or objects of classes that "
                "are defined at the top level of a module"
            ) from error
        return file.getvalue()


def blocks_in(file: BinaryIO, start: int, stop: int) -> Iterator[range]:
    """Move to each block with items from `start` up to `stop` in a file with `Items.content`, and
    yield their indexes."""
    size = int.from_bytes(file.read(NUMBER_BYTES))
    for first in range(start, stop, size):
        file.seek((1 + first // size) * NUMBER_BYTES)
        file.seek(int.from_bytes(file.read(NUMBER_BYTES)))
        yield range(first, min(first + size, stop))


class _Pickler(pickle.Pickler):
    """Adds the classes and functions that it meets to `names`."""

    def __init__(self, file: BinaryIO, names: set[tuple[str, str]]) -> None:
        super().__init__(file, protocol=5)
        self._names = names

    def reducer_override(self, value: Any) -> Any:
        if isinstance(value, type | FunctionType):
            self._names.add((value.__module__, value.__qualname__.partition(".")[0]))
        return NotImplemented
