"""Keeps the lines of text files from becoming items among the rows of tables.

Under the format "auto", a *description* such as a README is skipped beside tables. A folder or
archive that has both tables and other plain text is refused.
"""

import posixpath
from collections.abc import Iterable, Iterator, Sequence
from fnmatch import fnmatchcase

from mapreduce.data.codecs import archive_of, codec_of
from mapreduce.data.formats.by_ending import format_of
from mapreduce.data.formats.ranges import BlocksReader
from mapreduce.data.inputs.hidden_files import is_description
from mapreduce.data.inputs.naming import WILDCARDS
from mapreduce.data.inputs.sources import InputFile
from mapreduce.data.locations import file_name, is_url, links
from mapreduce.data.slices import InputSpec, Reader, Slice
from mapreduce.errors import JobError


def _skips_descriptions(spec: InputSpec) -> bool:
    return spec.format.partition(":")[0] == "auto" and not spec.predates_version_6


def files_to_read(spec: InputSpec, files: Sequence[InputFile]) -> Sequence[InputFile]:
    """Drop the descriptions from an input's listing, if it has tables, or else only archives."""
    if not _skips_descriptions(spec):
        return files
    others = [file for file in files if not is_description(file.name)]
    if len(others) in (0, len(files)):
        return files
    has_tables = any(format_of(file.path) != "text" for file in others)
    return others if has_tables or all(archive_of(file_name(f.path)) for f in others) else files


def members_to_read(
    spec: InputSpec, part: Slice, members: Iterable[tuple[Slice, Reader]]
) -> Iterator[tuple[Slice, Reader]]:
    """Skip a description if the next data member, or else the last one, is a table."""
    held: list[tuple[Slice, Reader]] = []
    is_table = False
    for member, reader in members:
        if member is not part and _skips_descriptions(spec) and is_description(member.path):
            held.append((member, BlocksReader(iter(list(reader.read(member, 0, 0))))))
            continue
        is_table = member is not part and format_of(member.path) != "text"
        yield from () if is_table else held
        held = []
        yield member, reader
    yield from () if is_table else held


class MixCheck:
    """A check of the files of one input, or of the members of its `archive`."""

    def __init__(self, spec: InputSpec, archive: str = "") -> None:
        self._is_on = spec.format.partition(":")[0] == "auto" and not spec.has_old_rules
        self._input = spec.path
        self._archive = archive
        self._table = ""
        self._text = ""

    def add(self, path: str) -> None:
        """Note a file, and raise `JobError` if there are now files of both kinds."""
        if not self._is_on or archive_of(file_name(path)):
            return
        if format_of(path) == "text":
            self._text = self._text or path
        else:
            self._table = self._table or path
        if self._table and self._text:
            raise JobError(
                f"{self._archive or self._input!r} has both tables, such as {self._table!r}, and "
                f"plain text, such as {self._text!r}, whose lines would be mixed with the rows: "
                f"read {self._tables_only()!r}, in a list with such a pattern for each other "
                'ending of your tables, or give one format for all files, as in format="text"'
            )

    def _tables_only(self) -> str:
        """Return an input that selects only the files with the first table's extension."""
        name = posixpath.basename(file_name(self._table))
        extensions = name.split(".")[-2 if codec_of(name) else -1 :]
        tables = ".".join(["**/*", *extensions])
        if self._archive:
            return f"{archive_of(file_name(self._archive))}://{tables}::{self._archive}"
        path, *outer = links(self._input) if is_url(self._input) else [self._input]
        folder, last = posixpath.split(path)
        if last in ("*", "**"):
            path = folder
        elif set(last) & set(WILDCARDS) and fnmatchcase(name, last):
            path = folder
            tables = last.removesuffix(".*").rstrip("*") + tables.removeprefix("**/")
        return "::".join([posixpath.join(path, tables), *outer])
