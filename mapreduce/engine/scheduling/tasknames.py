"""Parsing of the task names that appear in commands and status output."""

import re
from typing import Any, Literal, NamedTuple

from mapreduce.errors import JobError

_TASK = re.compile(r"(?:(?P<step>\d+)/)?(?P<kind>map|reduce)-(?P<index>\d+)(?:\.\d+)?")


class TaskName(NamedTuple):
    """A parsed task name; `step` counts from 0."""

    step: int
    kind: Literal["map", "reduce"]
    number: int


def parse_task(text: str) -> TaskName:
    """Parse a task name such as "map-00003".

    A prefix selects a step, as in "2/map-00003". An attempt suffix such as ".1" is ignored.

    >>> parse_task("map-00003.1"), parse_task("2/reduce-1")
    (TaskName(step=0, kind='map', number=3), TaskName(step=1, kind='reduce', number=1))
    """
    match = _TASK.fullmatch(text)
    if match is None:
        raise JobError(
            f"{text!r} is not a task name; write map-00003, or 2/map-00003 for a task of step 2"
        )
    kind: Any = match["kind"]
    return TaskName(int(match["step"] or 1) - 1, kind, int(match["index"]))
