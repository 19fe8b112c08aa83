"""Run functions of a job's source as consecutive tasks in this process."""

import contextlib
import functools
import random
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import numpy

from dynamo.store import MemoryStore
from mapreduce import Dataset
from mapreduce.engine.plan.specs import SubjobSpec, Task
from mapreduce.engine.scheduling.events import AttemptId, TaskId
from mapreduce.engine.usercode.isolation import randomness
from mapreduce.engine.usercode.isolation.taskcode import TaskCode
from mapreduce.engine.usercode.shipping import loading
from mapreduce.engine.usercode.shipping.sidefiles import SideFiles
from tests.mapreduce.specs import job_spec

Run = Callable[..., Any]


@contextlib.contextmanager
def tasks(source: str, is_running: bool = False, /, **params: str) -> Iterator[Run]:
    """Yield a function that runs one task by calling the function `task` defined in `source`."""
    spec = job_spec(mapper="task", params=params)
    load = functools.partial(loading.load, spec, source.encode(), "taskcode")
    side_files = SideFiles(spec, "taskcode", "local", MemoryStore(), Path())
    code = TaskCode(spec, load, side_files, is_running=is_running)

    def run(index: int = 0, attempt: int = 1) -> Any:
        phase = SubjobSpec(name="job", spec=spec, run="taskcode")
        order = Task(attempt=AttemptId(TaskId("job", "map", index), attempt))
        with code.task(phase, order) as program:
            [task] = program.mappers
            assert task is not None
            return task()

    with randomness.kept(), contextlib.closing(code):
        yield run


def with_seed(dataset: Dataset[Any], **options: Any) -> list[Any]:
    """Collect a dataset, by default inline, after giving the program's generators a fixed seed."""
    random.seed(0)
    numpy.random.seed(0)
    return dataset.collect(**options or {"runner": "inline"})
