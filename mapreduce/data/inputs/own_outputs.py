"""Recognizes the CSV and TSV files that a job has written.

A CSV file does not declare its dialect, so the reader looks for signs of a title line,
another delimiter or quoting. Values in a job's output could be mistaken for such signs. A
file is taken as a job's output if it is named like a part and its folder has `_SUCCESS`.
"""

import functools
import posixpath
import re
from collections.abc import Iterable, Iterator

import msgspec

from mapreduce.data.inputs.reader import Sources
from mapreduce.data.locations import SUCCESS
from mapreduce.data.outputs.parts import is_part
from mapreduce.data.slices import Slice, Source
from mapreduce.errors import JobError

_DELIMITED = re.compile(r"\.[ct]sv(\.\w+)?\Z")
"""Matches a .csv or .tsv ending, optionally followed by a compression suffix."""


def marked(slices: Iterable[Slice], sources: Sources) -> Iterator[Slice]:
    """Yield the slices, setting `is_output` on CSV and TSV files that a job wrote."""

    @functools.cache
    def is_in_output(source: Source, folder: str) -> bool:
        """Return whether `folder` is a job's output, or a partition folder within one."""
        above, name = posixpath.split(folder)
        if "=" in name and is_in_output(source, above):
            return True
        try:
            return any(sources[source].find(posixpath.join(folder, SUCCESS), 1 << 62))
        except JobError:  # a web server may answer "forbidden" for a missing path
            return False

    for part in slices:
        folder = _folder_of(part)
        is_ours = folder is not None and is_in_output(part.source, folder)
        yield msgspec.structs.replace(part, is_output=True) if is_ours else part


def _folder_of(part: Slice) -> str | None:
    """Return the folder of a CSV or TSV file that is named like a part; None for other files."""
    if not _DELIMITED.search(part.path) or part.source in ("key", "scan"):
        return None
    folder, name = posixpath.split(part.path)
    return folder if is_part(name) else None
