"""Selects the files of an earlier job's result from the listing of its folder."""

from collections.abc import Sequence

import msgspec

from mapreduce.data.inputs.sources import InputFile
from mapreduce.data.outputs.parts import format_extension, tag_in
from mapreduce.errors import InputChanged


class ResultParts(msgspec.Struct, frozen=True):
    """What a job expects of an input that is the result of an earlier job."""

    count: int
    """The minimum number of files: that of the result, or 1 if the result was replaced."""
    first: str = ""
    """The name of the result's first part, or "" if the user has named the files."""
    is_replaced: bool = False
    """Whether all parts in the folder are read. Only jobs stored before plan version 6 set this."""

    def select(self, path: str, listing: Sequence[InputFile]) -> list[InputFile]:
        """Return the listed files without those of later appends.

        Raises `InputChanged` if files are missing, or were replaced by files of another format.
        """
        files = list(listing)
        if self.first and not self.is_replaced:
            files = [file for file in files if tag_in(file.name) == tag_in(self.first)]
        if self.first and any(_extension(file.name) != _extension(self.first) for file in files):
            raise InputChanged(
                f"the result {path!r} was replaced by files of another format: use the result of "
                "the later job as the input, or the path of its folder"
            )
        if len(files) < self.count:
            raise InputChanged(
                f"the result {path!r} has only {len(files):,} of its {self.count:,} files: put "
                "back what was moved, deleted or replaced, or run the job that wrote it again"
            )
        if len(files) == 1 and files[0].name == self.first:
            return [files[0]._replace(name="")]  # the same splits and seeds as for a named file
        return files


def _extension(name: str) -> str:
    return format_extension(name.rpartition("/")[2])
