"""Plans `repartition`, and the `files` and `file_size` options of `Dataset.write`."""

import contextlib
import numbers
from typing import Any

from dynamo import sizes
from mapreduce.api.option_values import as_count, as_flag
from mapreduce.data.locations import KEYS
from mapreduce.dataset.base.operations import (
    Operation,
)
from mapreduce.dataset.plan.nodes import Node, Placed, Shuffle
from mapreduce.dataset.shuffles import positions
from mapreduce.dataset.verbs.groups import AllValues
from mapreduce.dataset.verbs.keying import OneKey, Unchanged
from mapreduce.errors import JobError
from mapreduce.values.frozen import frozen

MIN_FILE_BYTES = 1 << 10
"""The smallest `file_size` accepted. A smaller number probably lacks its unit."""


def repartitioned(parent: Node, count: int) -> Node:
    """Return a node that divides the items evenly among `count` tasks, keeping their order."""
    if count == 1:
        return Shuffle((parent,), OneKey(), AllValues(), {"reducers": 1}, keeps_tasks=True)
    options = {"reducers": count, "do_hash": positions.reducer_of}
    placed = Placed((parent,), positions.ToParts())
    return Shuffle((placed,), Unchanged(), AllValues(), options, keeps_tasks=True)


@frozen
class FileLayout:
    """The requested number or size of output files; 0 means unspecified."""

    files: int = 0
    file_bytes: int = 0

    def applied(self, last: Node, writer: Operation, output_format: str) -> tuple[Node, Operation]:
        """Return the node and writer that write the items of `last` in this layout."""
        if not self.file_bytes:
            return repartitioned(last, self.files) if self.files else last, writer
        measure = positions.Measure(writer, output_format)
        placed = Placed((last,), positions.ToFiles(self.file_bytes), measure)
        options = {"reducers": "auto", "do_hash": positions.reducer_of}
        return Shuffle((placed,), Unchanged(), Unchanged(), options), positions.EachFile(writer)


def is_count(files: object) -> bool:
    """Return whether the `files` option is a number of output files, rather than side files."""
    return isinstance(files, numbers.Number)


def taken_from(options: dict[str, Any], output: str) -> FileLayout:
    """Pop `files` and `file_size` from a job's options, and return them as a checked `FileLayout`.

    If `files` is not a number, it names side files and is not removed.
    """
    files = options.pop("files") if is_count(options.get("files")) else None
    size = options.pop("file_size", None)
    if files is None and size is None:
        return FileLayout()
    name = "files" if size is None else "file_size"
    others = {
        "files": files is not None and size is not None,
        "merged": as_flag(options.get("merged")),
        "partition_by": size is not None and options.get("partition_by"),
        f"the output {output}": output.startswith(KEYS),
    }
    if other := next((other for other, is_given in others.items() if is_given), None):
        raise JobError(f"{name} can't be combined with {other}: leave one of them out")
    if files is None:
        return FileLayout(file_bytes=_file_bytes(size))
    return FileLayout(files=as_count("files", files, 1))


def _file_bytes(size: object) -> int:
    with contextlib.suppress(ValueError):
        if (size_bytes := sizes.parse(str(size))) >= MIN_FILE_BYTES:
            return size_bytes
    raise JobError(f"file_size must be a size such as 128MB, at least 1 KiB, not {size!r}")
