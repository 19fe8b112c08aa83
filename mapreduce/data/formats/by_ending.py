"""The input format "auto", which chooses each file's format by its extension."""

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
    """Return the name of the input format that a file's extension suggests.

    >>> format_of("/logs/may.JSONL.gz"), format_of("/books/emma")
    ('jsonlines:hive=yes:values=yes', 'text')
    """
    name = PurePosixPath(file_name(path).lower())
    if name.suffix in codecs.SUFFIXES:
        name = name.with_suffix("")
    return ENDINGS.get(name.suffix, "text")


def format_for(output: str) -> str:
    """Return the name of the output format that an output folder's extension suggests.

    >>> format_for("/out/words.parquet"), format_for("words.csv.gz"), format_for("out/")
    ('parquet', 'csv:compress=gzip', 'text')
    """
    name = format_of(output).partition(":")[0]
    codec = codecs.codec_of(output.rstrip("/"))
    # Write JSON lines, because parts that are JSON arrays could not be concatenated.
    name = "jsonlines" if name == "json" else name
    return f"{name}:compress={codec}" if codec else name


@dataclass(frozen=True, kw_only=True)
class ReadByEnding(ReadFormat):
    """Reads each file, including archive members, in the format that its extension suggests."""

    times: Literal["exact", "text", "pandas"] = "exact"
    """The `times` option to pass on to the Parquet reader."""
    invalid: Literal["error", "bytes"] = "error"
    """The `invalid` option to pass on to the JSON, CSV and TSV readers."""
    split: Splitting = False
    """The `split` option to pass on to the CSV reader."""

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
