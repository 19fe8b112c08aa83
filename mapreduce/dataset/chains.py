"""The mappers and reducers of a dataset's steps. Each runs a chain of operations."""

import functools
from collections.abc import Sequence
from typing import Any

from mapreduce.api import TaskObject
from mapreduce.dataset.operations import Items, Operation


class Chain:
    """Creates the mapper or reducer of a task, whose `method` runs the operations.

    Chains are equal only to themselves: a step reads a file once for all equal mappers, and the
    union of a dataset with itself must read it twice.
    """

    def __init__(self, method: str, operations: Sequence[Operation], name: str = "") -> None:
        self.method = method
        self.operations = tuple(operations)
        labels = filter(None, (one.label for one in operations))
        self.__name__ = name or " > ".join(labels) or "items"

    def __call__(self) -> TaskObject:
        task = TaskObject()
        method: Any = functools.partial(self._run, task)
        method.__qualname__ = self.__name__  # for errors that the engine finds in the results
        setattr(task, self.method, method)
        return task

    def _run(self, task: TaskObject, items: Items) -> Items:
        for operation in self.operations:
            items = operation.apply(items, task.context)
        return items
