"""Decides what an error means when we look for a marker or a log that may not exist.

Such a *probe* is our own idea, so it must not break a job on plain files. But a missed log
brings deleted rows back. So an error fails the job, except in these cases:

- Access is refused above the input, or by a web server, which may answer "forbidden" for any
  missing path. This silently means that there is no such file.
- The input is on a web server, and is not a `name=value` folder. The job warns and goes on,
  because some servers answer every unknown path with an error.
"""

import contextlib
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import TypeVar

from mapreduce.data.locations import file_name
from mapreduce.data.refusals import is_refusal
from mapreduce.errors import JobError

Answer = TypeVar("Answer")

_warnings: ContextVar[dict[str, str]] = ContextVar("warnings of probes")


def probe(look: Callable[[], Answer], input_folder: str, *, may_be_refused: bool) -> Answer | None:
    """Return the result of `look`, or None if it raises an error that a probe may ignore.

    `input_folder` is the folder that the input names, or in which its glob begins.
    `may_be_refused` says that the user needs no rights there, as above that folder.
    """
    try:
        return look()
    except (JobError, OSError) as error:
        if is_refusal(error) and (may_be_refused or is_web(input_folder)):
            return None
        if not is_web(input_folder) or is_partition(input_folder):
            raise
        _warnings.get({}).setdefault(
            input_folder,
            f"the files in {input_folder!r} are read as plain files, because the search for a "
            f"table's log or markers failed: {error}. If they belong to a Delta table, deleted "
            "rows may be among the records, so run the job again",
        )
        return None


@contextlib.contextmanager
def collected() -> Iterator[dict[str, str]]:
    """Collect the warnings of this thread's probes during the block, by input folder."""
    warnings: dict[str, str] = {}
    token = _warnings.set(warnings)
    try:
        yield warnings
    finally:
        _warnings.reset(token)


def is_web(path: str) -> bool:
    return file_name(path).startswith(("http://", "https://"))


def is_partition(folder: str) -> bool:
    """Return whether a folder's name has the form `name=value`.

    >>> [is_partition(path) for path in ("/t/day=1/", "http://host/t/day%3D1", "/a=1/b/")]
    [True, True, False]
    """
    return "=" in file_name(folder).rstrip("/").rpartition("/")[2][1:]
