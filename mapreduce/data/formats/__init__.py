"""Byte formats: how records are read from files and pairs are written to them.

Read `contract.py` first: it defines the interface. Each format has a module with its grammar,
and this module looks formats up by name. A name may include options, as in "csv:header=yes";
docs/reference/formats.md lists them.

>>> pairs = [("be", 2), ("or", 1)]
>>> content = b"".join(block for block, _ in encode("text", pairs))
>>> content
b'be\\t2\\nor\\t1\\n'
>>> list(decode_output("text", [content], "part-00000"))
[('be', '2'), ('or', '1')]
"""

import dataclasses
import functools
import importlib
from collections import UserDict
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from mapreduce.api import Pair
from mapreduce.data.formats.contract import (
    Batch,
    BlockEncoder,
    Encoder,
    ReadFormat,
    TableBatch,
    WriteFormat,
    blocks_for,
    check_pyarrow,
)
from mapreduce.data.formats.options import name_of, parse
from mapreduce.data.slices import Reader, Slice
from mapreduce.errors import JobError

__all__ = [
    "FILES",
    "Batch",
    "BlockEncoder",
    "Encoder",
    "ReadFormat",
    "TableBatch",
    "WriteFormat",
    "decode_output",
    "encode",
    "reading",
    "reading_back",
    "table_reader",
    "writing",
]

FILES = "files"
"""The format whose records are files. It has no options."""

TableReader = Callable[[Slice, Reader], Iterator[TableBatch]]


class Formats(UserDict[str, Any]):
    """A mapping from format names to classes, which are imported on first use.

    A task process needs only one or two formats, and importing all would slow its start by 10%.
    """

    def __getitem__(self, name: str) -> Any:
        module_name, _, class_name = self.data[name].rpartition(".")
        return getattr(importlib.import_module(f"{__name__}.{module_name}"), class_name)


INPUT_FORMATS: Mapping[str, type[ReadFormat]] = Formats(
    text="text.lines.ReadText",
    pairs="text.lines.ReadPairs",
    csv="delimited.comma_separated.ReadCsv",
    tsv="delimited.tab_separated.ReadTsv",
    jsonlines="json.json_lines.ReadJsonLines",
    json="json.json_documents.ReadJson",
    pickle="pickled.ReadPickle",
    whole="whole.ReadWhole",
    files="files.ReadFiles",
    fixed="fixed.ReadFixed",
    parquet="parquet.ReadParquet",
    auto="by_ending.ReadByEnding",
)
OUTPUT_FORMATS: Mapping[str, type[WriteFormat]] = Formats(
    text="text.text_output.WriteText",
    csv="delimited.comma_separated.WriteCsv",
    tsv="delimited.tab_separated.WriteTsv",
    jsonlines="json.json_lines.WriteJsonLines",
    pickle="pickled.WritePickle",
    files="files.WriteFiles",
    raw="raw.WriteRaw",
    parquet="parquet.WriteParquet",
)


@functools.cache  # cached because it is called for every input file
def reading(name: str) -> ReadFormat:
    """Return the input format with this name. Raises JobError if it does not exist.

    >>> reading("text:errors=replace").splittable
    True
    """
    return parse("input", name, INPUT_FORMATS)


def table_reader(read_format: ReadFormat) -> TableReader:
    """Return the format's function that reads a slice as Arrow tables, for `map_table`.

    Raises JobError if the format can't read tables, or if pyarrow is not installed.
    """
    check_pyarrow("map_table")
    read: TableReader | None = getattr(read_format, "read_tables", None)
    if read is None:
        raise JobError(
            "map_table can't read this input: it supports only the formats text, csv, tsv, "
            "jsonlines, json, parquet and pickle; define map or map_batch for others"
        )
    if not getattr(read_format, "header", True):
        raise JobError(
            "map_table gets columns by name, and this input is read without names: add header=yes "
            "to its format"
        )
    return read


def writing(name: str) -> WriteFormat:
    """Return the output format with this name. Raises JobError if it does not exist.

    >>> writing("text:compress=zstd").extension
    '.zst'
    """
    return parse("output", name, OUTPUT_FORMATS)


def reading_back(output_format: str, *, is_partitioned: bool = False) -> str:
    """Return the name of the input format that reads back the pairs of an output format.

    If the pairs were written with keys=no, the input format supplies its usual keys. Raises
    JobError if the output can't be read back.

    >>> reading_back("csv:header=word,count:compress=gzip")
    'csv:header=yes:pairs=yes'
    """
    read_format: Any = writing(output_format).reads_back()
    if is_partitioned and output_format != FILES:
        read_format = dataclasses.replace(read_format, hive=True)
    return name_of(read_format, INPUT_FORMATS)


def encode(
    name: str, pairs: Iterable[Pair], *, first_part: bool = True
) -> Iterator[tuple[bytes, int]]:
    """Encode `pairs` as a file, yielding (block, number of records).

    A block may be empty because compressors buffer their input. The last block may contain no
    records.
    """
    encoder = writing(name).encoder(first_part)
    for batch in blocks_for(encoder, pairs):
        yield encoder.add(batch), len(batch)
    if rest := encoder.finish():
        yield rest, 0
    if getattr(encoder, "restarts", ()):
        raise JobError(
            f"the columns have changed after the first rows: add the option `types` to {name}"
        )


def decode_output(name: str, blocks: Iterable[bytes], part_name: str) -> Iterator[Pair]:
    """Decode the pairs in one part of a job's output, whose format is `name`.

    Text formats return keys and values as strings. Raises JobError if the format can't be
    read back.
    """
    return writing(name).decode(blocks, part_name)
