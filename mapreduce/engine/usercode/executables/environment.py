"""The environment variables that tell an executable about its job and task."""

import re
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from mapreduce.api import Context
from mapreduce.data.slices import Slice

_UNSAFE = re.compile(r"[^A-Za-z0-9]")
OLDER_NAMES = {
    "mapred.job.name": "mapreduce.job.name",
    "mapred.job.id": "mapreduce.job.id",
    "mapred.reduce.tasks": "mapreduce.job.reduces",
    "mapred.tip.id": "mapreduce.task.id",
    "mapred.task.id": "mapreduce.task.attempt.id",
    "mapred.task.partition": "mapreduce.task.partition",
    "mapred.task.is.map": "mapreduce.task.ismap",
    "map.input.file": "mapreduce.map.input.file",
    "map.input.start": "mapreduce.map.input.start",
    "map.input.length": "mapreduce.map.input.length",
}
"""Names of properties before Hadoop 2 -> their present names. Hadoop sets both (`ConfigUtil`)."""


class FilePart(NamedTuple):
    """The part of a file that a mapper reads: `length` bytes from byte `start`."""

    path: str
    start: int
    length: int


NO_FILE = FilePart("", 0, 0)


def file_parts(slices: Iterable[Slice]) -> dict[str, FilePart]:
    """Return the byte range that a split covers in each file. A file's slices must be adjacent.

    >>> list(file_parts([Slice("/a", 0, 9), Slice("/b", 16, 32), Slice("/b", 32, 40)]).values())
    [FilePart(path='/a', start=0, length=9), FilePart(path='/b', start=16, length=24)]
    """
    parts: dict[str, FilePart] = {}
    for part in slices:
        start = parts[part.path].start if part.path in parts else part.start
        parts[part.path] = FilePart(part.path, start, part.stop - start)
    return parts


def properties(context: Context) -> dict[str, str]:
    """Return a task's properties under their names in Hadoop's configuration.

    >>> context = Context("wc", "map-00003.2", run="wc-7", reducers=4)
    >>> for name, value in properties(context).items():
    ...     print(f"{name}={value}")
    mapreduce.job.name=wc
    mapreduce.job.id=wc-7
    mapreduce.job.reduces=4
    mapreduce.task.id=map-00003
    mapreduce.task.attempt.id=map-00003.2
    mapreduce.task.partition=3
    mapreduce.task.ismap=true
    """
    # `vars` bypasses the tracking of reads. Reuse searches the code for the property names instead.
    fields = vars(context)
    task = fields["task"].rpartition(".")[0]
    kind, _, number = task.rpartition("/")[2].rpartition("-")
    return {
        "mapreduce.job.name": fields["job"],
        "mapreduce.job.id": fields["run"],
        "mapreduce.job.reduces": str(context.reducers),
        "mapreduce.task.id": task,
        "mapreduce.task.attempt.id": fields["task"],
        "mapreduce.task.partition": str(int(number or 0)),
        "mapreduce.task.ismap": "true" if kind == "map" else "false",
    }


def environment(context: Context, part: FilePart, base: Mapping[str, str]) -> dict[str, str]:
    """Return the environment variables for an executable in a task that reads `part`.

    They consist of `base`, the job's parameters, and Hadoop's properties under their current
    and old names. In parameter and property names, `_` replaces non-alphanumeric characters.

    >>> context = Context("wc", "map-00003.2", params={"stop.words": "a"})
    >>> variables = environment(context, FilePart("/books/ulysses.txt", 0, 1_520_000), {})
    >>> variables["stop_words"], variables["mapreduce_step"]
    ('a', '1')
    >>> variables["mapreduce_map_input_length"], variables["map_input_file"]
    ('1520000', '/books/ulysses.txt')
    >>> variables["mapred_task_id"], variables["mapred_tip_id"]
    ('map-00003.2', 'map-00003')
    """
    present = {**properties(context), "mapreduce.step": str(context.step)}
    if present["mapreduce.task.ismap"] == "true":
        present["mapreduce.map.input.file"] = part.path
        present["mapreduce.map.input.start"] = str(part.start)
        present["mapreduce.map.input.length"] = str(part.length)
    older = {old: present[new] for old, new in OLDER_NAMES.items() if new in present}
    own = {**context.params, **present, **older}
    return {**base, **{_UNSAFE.sub("_", name): value for name, value in own.items()}}
