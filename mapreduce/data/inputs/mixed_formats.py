"""Keeps the files of one input from mixing records of different kinds.

Under the format "auto", a *description* such as a README is skipped beside tables. A folder or
archive that has both tables and other plain text is refused. So is an input that has both a job's
main output and a named output, which often contains the records that the job has set aside.
"""

import posixpath
from collections.abc import Callable, Iterable, Iterator, Sequence
from fnmatch import fnmatchcase

from mapreduce.data.codecs import archive_of, codec_of
from mapreduce.data.formats.by_ending import format_of
from mapreduce.data.formats.ranges import BlocksReader
from mapreduce.data.inputs.hidden_files import is_description
from mapreduce.data.inputs.naming import WILDCARDS
from mapreduce.data.inputs.sources import InputFile
from mapreduce.data.locations import file_name, is_url, links
from mapreduce.data.outputs.parts import holds_output, is_main, named_output_of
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


def check_named_outputs(
    spec: InputSpec, files: Sequence[InputFile], is_chosen: Callable[[str], bool]
) -> None:
    """Raise `JobError` if an input has records of both a job's main output and a named output."""
    if spec.predates_version_6 or spec.format.partition(":")[0] in ("files", "whole"):
        return
    outputs: dict[str, str] = {}  # a named output of each folder
    for file in files:
        folder, _, name = file.name.rpartition("/")
        # Hadoop's main output has names such as part-r-00000.
        output = named_output_of(name)
        if output not in ("", "part") and file.size_bytes and is_chosen(file.path):
            outputs[folder] = output
    for file in files if outputs else ():
        folder, _, name = file.name.rpartition("/")
        root = folder
        while root not in outputs and "=" in posixpath.basename(root):
            root = posixpath.dirname(root)
        if root in outputs and holds_output(name) and file.size_bytes and is_chosen(file.path):
            main = "**/" * (root != folder) + ("part-*" if is_main(name) else name)
            raise JobError(
                f"{spec.local_root or spec.path!r} has both a job's main output and its named "
                f"output {outputs[root]!r}, whose records would be mixed: in that job's folder, "
                f"read {main!r} for the main output, or '{outputs[root]}-*' for the named output. "
                "To read both, give them as two inputs"
            )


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
