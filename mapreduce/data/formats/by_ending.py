"""The input format "auto": each file is read in the format that the ending of its name suggests."""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import PurePosixPath
from typing import ClassVar, Literal

from mapreduce.data import codecs, formats
from mapreduce.data.formats.contract import Batch, ReadFormat, Splitting, TableBatch
from mapreduce.data.locations import file_name
from mapreduce.data.slices import Reader, Slice

ENDINGS = {
    ".csv": "csv:header=yes:hive=yes",
    ".tsv": "tsv:header=yes:hive=yes",
    **dict.fromkeys([".jsonl", ".ndjson"], "jsonlines:hive=yes:values=yes"),
    ".json": "json:lines=yes:hive=yes:values=yes",
    ".parquet": "parquet:split=yes",
}


def format_of(path: str) -> str:
    """The name of the input format for a file.

    >>> format_of("/logs/may.JSONL.gz"), format_of("/books/emma")
    ('jsonlines:hive=yes:values=yes', 'text')
    """
    name = PurePosixPath(file_name(path).lower())
    if name.suffix in codecs.SUFFIXES:
        name = name.with_suffix("")
    return ENDINGS.get(name.suffix, "text")


def format_for(output: str) -> str:
    """The name of the output format that the ending of a folder's name suggests.

    >>> format_for("/out/words.parquet"), format_for("words.csv.gz"), format_for("out/")
    ('parquet', 'csv:compress=gzip', 'text')
    """
    name = format_of(output).partition(":")[0]
    codec = codecs.codec_of(output.rstrip("/"))
    name = "jsonlines" if name == "json" else name  # parts that are arrays could not be merged
    return f"{name}:compress={codec}" if codec else name


@dataclass(frozen=True, kw_only=True)
class ReadByEnding(ReadFormat):
    """The records of `format_of` each file, also in an archive."""

    times: Literal["exact", "text", "pandas"] = "exact"
    """For Parquet."""
    invalid: Literal["error", "bytes"] = "error"
    """For JSON lines, CSV and TSV."""
    split: Splitting = False
    """For CSV."""

    hive: ClassVar[bool] = True

    def of_file(self, path: str) -> ReadFormat:
        name = format_of(path)
        if name.startswith("parquet"):
            name += f":times={self.times}"
        if name.startswith(("json", "csv", "tsv")):
            name += f":invalid={self.invalid}"
        if self.split and name.startswith("csv"):
            name += ":split=large" if self.split == "large" else ":split=yes"
        return formats.reading(name)

    def read(self, part: Slice, reader: Reader) -> Iterator[Batch]:
        return self.of_file(part.path).read(part, reader)

    def read_tables(self, part: Slice, reader: Reader) -> Iterator[TableBatch]:
        return formats.table_reader(self.of_file(part.path))(part, reader)
