"""The listed files of an input that may contain CSV or TSV rows."""

from typing import NamedTuple

from mapreduce.data.codecs import archive_of
from mapreduce.data.formats import ReadFormat
from mapreduce.data.inputs.partition_records import OutputSearch
from mapreduce.data.locations import file_name
from mapreduce.data.slices import Slice


class ListedFile(NamedTuple):
    """A whole input file, with the format of its input and the search for that input's outputs."""

    part: Slice
    input_format: ReadFormat
    outputs: OutputSearch


class Listing(NamedTuple):
    """The `paths` in all partitions of an input, and the `files` that the job will read."""

    input_format: ReadFormat
    paths: list[str]
    files: list[ListedFile]


def may_contain_csv(path: str, input_format: ReadFormat) -> bool:
    """Return whether a file is read as CSV or TSV, or is an archive."""
    is_csv = hasattr(type(input_format.of_file(path)), "has_item_tables")  # a `ReadRows`
    return is_csv or archive_of(file_name(path)) is not None
