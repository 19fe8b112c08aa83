"""Distinguishes a job's output files from other files, which no commit may delete.

A job's files are recognized by name (see `parts`). Users choose names such as merged.csv
too, so only `part-*` is sufficient by itself; other names need evidence that a job wrote the
folder. For the "files" format, the list in `_FILES` decides instead (see `file_list`). Hidden
files are ignored and kept.

If another program creates a file with the name of one of the job's parts during the run, the job
fails and keeps that file, unless the job is replacing an output. Undoing a failed commit keeps a
`merged.csv` that the user has added, unless the old or the new output has a file of that name.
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
    """Raise `JobError` unless a job may change a folder that contains `entries`.

    `listed` are the names in the folder's `_FILES`, if it has that file.
    """
    if any(map(_DELTA_LOG.match, entries)):
        raise JobError(
            f"the output {folder} holds a Delta table, whose readers see only the files in its "
            "_delta_log: write to another folder, and add the rows with deltalake or Spark"
        )
    if is_table and listed is not None:
        raise JobError(
            f'the output {folder} was written with the format "files", so it can\'t be updated as '
            "a table: choose another output"
        )
    if is_table:  # allow a user's file such as merged.parquet, which no commit deletes
        entries = [name for name in entries if is_part(name) or not holds_output(name)]
    if other := next(foreign(entries) if listed is None else _unlisted(entries, listed), None):
        does = "a table may contain only" if is_table else "overwrite replaces only"
        raise JobError(
            f"{does} what a job has written, and the output {folder} has {other!r}: choose another "
            "output, or remove that entry yourself if no other program needs it"
        )


def _unlisted(entries: Collection[str], listed: Collection[str]) -> Iterator[str]:
    return (name for name in entries if name not in listed and not re.search("(^|/)[._]", name))


def foreign(entries: Collection[str]) -> Iterator[str]:
    """Yield the entries of a folder that are not hidden and that no job has written.

    >>> list(foreign(["merged.csv", "day=1/.DS_Store"])), list(foreign(["merged.csv", "_SUCCESS"]))
    (['merged.csv'], [])
    """
    is_output = any(e in (SUCCESS, PUBLISHING, TEMPORARY) or is_main(e) for e in entries)
    for name in entries:
        if is_main(name) or _HIDDEN.match(name):
            continue
        is_export = SUCCESS in entries and holds_output(name) and not _began_with(name, entries)
        if is_export or not (is_output and is_part(name)):
            yield name


def merged_files(entries: Collection[str]) -> set[str]:
    """Return the entries that are named like a job's merged file."""
    return {name for name in entries if not is_main(name) and holds_output(name) and is_part(name)}


def doubtful_merged_files(entries: Collection[str]) -> set[str]:
    """Return the merged files that no job can have written together with the other entries.

    >>> doubtful_merged_files(["merged.csv", "part-00000"]), doubtful_merged_files(["merged.csv"])
    ({'merged.csv'}, set())
    """
    return {name for name in merged_files(entries) if not _began_with(name, entries)}


def encode_merged(merged: str) -> bytes:
    """Encode the name of a commit's merged file, or "", for the marker of a complete backup."""
    return f"{merged}\n".encode()


def decode_merged(marker: bytes) -> str | None:
    """Reverse `encode_merged`. Return None for an empty marker, which is its older form.

    >>> [decode_merged(marker) for marker in (encode_merged("merged.csv"), encode_merged(""), b"")]
    ['merged.csv', '', None]
    """
    return marker[:-1].decode(errors="replace") if marker.endswith(b"\n") else None


def _began_with(merged: str, entries: Collection[str]) -> bool:
    """Return whether the output may be this merged file plus parts that were appended later.

    A job writes either parts or one merged file. Appending to a merged file adds tagged parts
    in the same format, without partition folders.
    """
    return all(
        tag_in(name) and "/" not in name and format_extension(name) == format_extension(merged)
        for name in entries
        if name != merged and holds_output(name) and is_part(name)
    )
