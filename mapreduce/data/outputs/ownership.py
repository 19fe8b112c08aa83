"""Tells the files of jobs from those of users and other programs, which no commit may delete.

A file is a job's if it has the name of a part (`parts`). People choose names such as merged.csv
too, so only `part-*` speaks for itself; the others need a sign that a job has written the folder.
If the user has named the files, their list decides instead (`listed`).
Hidden files are neither deleted nor in the way.
"""

import re
from collections.abc import Collection, Iterator

from mapreduce.data.locations import PUBLISHING, SUCCESS, TEMPORARY
from mapreduce.data.outputs.parts import format_extension, holds_output, is_main, is_part, tag_in
from mapreduce.errors import JobError

_HIDDEN = re.compile(r"([^/=]+=[^/]*/)*[._]")
_DELTA_LOG = re.compile(r"([^/=]+=[^/]*/)*_delta_log(/|\Z)")


def check(
    folder: str, entries: Collection[str], *, is_table: bool, listed: Collection[str] | None = None
) -> None:
    """Raise `JobError` unless a job may change a folder with these `Output.entries`.
    `listed` are the names in its `_FILES`."""
    if any(map(_DELTA_LOG.match, entries)):
        raise JobError(
            f"the output {folder} holds a Delta table, whose readers see only the files in its "
            "_delta_log: write to another folder, and add the rows with deltalake or Spark"
        )
    if is_table and listed is not None:
        raise JobError(f"the output {folder} has the format files, so it is no table: name another")
    if is_table:  # it can grow beside a file that the user has merged, which no commit deletes
        entries = [one for one in entries if is_part(one) or not holds_output(one)]
    if other := next(foreign(entries) if listed is None else _unlisted(entries, listed), None):
        does = "a table has only" if is_table else "overwrite replaces only"
        raise JobError(
            f"{does} what a job has written, and the output {folder} has {other!r}: name another "
            "output, or remove that yourself if no other program needs it"
        )


def _unlisted(entries: Collection[str], listed: Collection[str]) -> Iterator[str]:
    return (one for one in entries if one not in listed and not re.search("(^|/)[._]", one))


def foreign(entries: Collection[str]) -> Iterator[str]:
    """The visible entries of a folder that no job has written.

    >>> list(foreign(["merged.csv", "day=1/.DS_Store"])), list(foreign(["merged.csv", "_SUCCESS"]))
    (['merged.csv'], [])
    """
    is_output = any(one in (SUCCESS, PUBLISHING, TEMPORARY) or is_main(one) for one in entries)
    for name in entries:
        if is_main(name) or _HIDDEN.match(name):
            continue
        is_export = SUCCESS in entries and holds_output(name) and not _began_with(name, entries)
        if is_export or not (is_output and is_part(name)):
            yield name


def _began_with(merged: str, entries: Collection[str]) -> bool:
    """True if the rest of the output may have been appended to this file. A job writes either parts
    or one merged file, and updates add parts with tags, in its format and without partitions."""
    return all(
        tag_in(one) and "/" not in one and format_extension(one) == format_extension(merged)
        for one in entries
        if one != merged and holds_output(one) and is_part(one)
    )
