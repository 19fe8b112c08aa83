"""Recognizes the CSV and TSV files that a job has written.

Such a file does not say how it was saved, so its reader looks for signs of other programs: a title,
another delimiter, quotes. Our own values may look like these. A file is ours if it has the name of
a part, and its output has `_SUCCESS`.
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
"""The last suffix is that of a codec."""


def marked(slices: Iterable[Slice], sources: Sources) -> Iterator[Slice]:
    """The slices, with `is_output`. Each output is looked up once."""

    @functools.cache
    def is_in_output(source: Source, folder: str) -> bool:
        """True also for a partition folder of an output."""
        above, name = posixpath.split(folder)
        if "=" in name and is_in_output(source, above):
            return True
        try:
            return any(sources[source].find(posixpath.join(folder, SUCCESS), 1 << 62))
        except JobError:  # a web server may refuse what it lacks
            return False

    for part in slices:
        folder = _folder_of(part)
        is_ours = folder is not None and is_in_output(part.source, folder)
        yield msgspec.structs.replace(part, is_output=True) if is_ours else part


def _folder_of(part: Slice) -> str | None:
    """The folder of a file that has the name of such a part; None for others."""
    if not _DELIMITED.search(part.path) or part.source in ("key", "scan"):
        return None
    folder, name = posixpath.split(part.path)
    return folder if is_part(name) else None
