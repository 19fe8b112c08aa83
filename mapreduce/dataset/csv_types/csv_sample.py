"""The sample of CSV and TSV files from which types are inferred.

The sample consists of the rows that begin in the first bytes of some files. It depends only on the
files' order and contents, so it is the same for every runner, with or without pyarrow.
"""

import itertools
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from dynamo.store import Store
from mapreduce.data.formats import Batch, TableBatch, string_columns
from mapreduce.data.formats.delimited import item_tables
from mapreduce.data.formats.delimited.rows import ReadRows, is_named_like_output
from mapreduce.data.formats.ranges import Lookahead
from mapreduce.data.formats.wanted import ItemBatch, Wanted
from mapreduce.data.inputs.partition_records import OutputSearch
from mapreduce.data.inputs.publishing import between_commits
from mapreduce.data.inputs.reader import files_of, open_reader
from mapreduce.data.slices import Reader, Slice
from mapreduce.dataset.csv_types.listings import ListedFile, may_contain_csv
from mapreduce.dataset.csv_types.sampled import Written
from mapreduce.dataset.csv_types.source_types import FieldName
from mapreduce.errors import BadRecord

SAMPLE_BYTES = 16 << 20
"""The size of the sample, after decompression."""
MAX_FILES = 100
"""The number of files in the sample of an input that is larger than `SAMPLE_BYTES`."""
MIN_TABLE_BYTES = 256 << 10
"""Python parses a smaller input in less time than it takes to import pyarrow."""
MAX_OTHER_MEMBERS = 8
MAX_OTHER_BYTES = 256 << 10
"""The sample of an archive ends after this many members in other formats, or at one this large."""
EXTRA_BYTES = 4 << 10
"""The size of the blocks in which the last sampled row of a file is completed."""


class SampledRows(NamedTuple):
    """Some rows of one file."""

    path: str
    file_format: ReadRows
    separator: str
    written: list[Written]
    """What is known about the origin of each of the `columns`."""
    columns: dict[FieldName, Any]
    """The values of each field, as a tuple or an Arrow array."""


def sample(files: Sequence[ListedFile], store: Store) -> Iterator[SampledRows]:
    """Read the sample. Files in other formats are ignored.

    A file's sample ends at a bad record, which is left to the task that reads it. `BadRecord` is
    raised only if the sample is empty as a result.
    """
    filled = (file for file in files if file.part.size_bytes)
    chosen = _spread([f for f in filled if may_contain_csv(f.part.path, f.input_format)])
    # Small files come first, so that larger files can use what they leave of their shares.
    chosen.sort(key=lambda file: file.part.size_bytes)
    is_large = sum(file.part.size_bytes for file in chosen) >= MIN_TABLE_BYTES
    reader = open_reader(store)
    reader.prepare([file.part for file in chosen])
    remaining_bytes = SAMPLE_BYTES
    errors = []
    has_rows = False
    for number, file in enumerate(chosen):
        share_bytes = max(1, remaining_bytes // (len(chosen) - number))
        try:
            for member, file_format, member_reader in _csv_files(file, reader):
                metered = _MeteredReader(member_reader, share_bytes)
                as_tables = is_large and item_tables.has_libraries()
                for rows in _first_rows(member, file_format, metered, file.outputs, as_tables):
                    has_rows = has_rows or bool(rows.columns)
                    yield rows
                used_bytes = min(metered.position, share_bytes)
                remaining_bytes -= used_bytes
                share_bytes -= used_bytes
                if not share_bytes:
                    break
        except BadRecord as error:
            errors.append(error)
    if errors and not has_rows:
        raise errors[0]


def _csv_files(file: ListedFile, reader: Reader) -> Iterator[tuple[Slice, ReadRows, Reader]]:
    """Yield a CSV file, or the CSV files in an archive that does not begin with many others."""
    others = 0
    for member, member_reader in files_of(file.part, reader, file.input_format):
        file_format = file.input_format.of_file(member.path)
        if isinstance(file_format, ReadRows):
            yield member, file_format, member_reader
            continue
        others += 1
        if others == MAX_OTHER_MEMBERS or _is_large(member, member_reader):
            return


def _is_large(member: Slice, reader: Reader) -> bool:
    """Return whether an archive's member is data in another format, rather than a description."""
    sizes = itertools.accumulate(map(len, reader.read(member, 0, MAX_OTHER_BYTES + 1)))
    return any(size_bytes > MAX_OTHER_BYTES for size_bytes in sizes)


def _spread(files: list[ListedFile]) -> list[ListedFile]:
    """Choose evenly spaced files of a large input, including the first and the last."""
    if len(files) <= MAX_FILES or sum(file.part.size_bytes for file in files) <= SAMPLE_BYTES:
        return files
    return [files[n * (len(files) - 1) // (MAX_FILES - 1)] for n in range(MAX_FILES)]


class _MeteredReader:
    """A reader for one file that returns small blocks after the first `limit_bytes`.

    The parser takes whole blocks, so it then parses little more than the sample needs.
    """

    def __init__(self, reader: Reader, limit_bytes: int) -> None:
        self._reader = reader
        self.limit_bytes = limit_bytes
        self.position = 0
        """The end of the bytes that were returned so far."""

    def read(self, part: Slice, start: int, stop: int) -> Iterator[bytes]:
        for block in self._reader.read(part, start, stop):
            rest = memoryview(block)
            while rest:
                piece = rest[: max(self.limit_bytes - start, EXTRA_BYTES)]
                rest = rest[len(piece) :]
                start += len(piece)
                self.position = max(self.position, start)
                yield bytes(piece)


def _first_rows(
    part: Slice,
    file_format: ReadRows,
    reader: _MeteredReader,
    outputs: OutputSearch,
    as_tables: bool,
) -> Iterator[SampledRows]:
    """Read the rows that begin before the reader's limit, and one more row."""
    ahead = Lookahead(part, reader)
    separator = file_format.detect_separator(part, ahead)
    origin: Written = "unknown" if is_named_like_output(part) else "elsewhere"
    strings = set[int]()
    if part.is_output and separator in string_columns.ENDINGS:
        origin = "numbers"
        summary, _ = between_commits(lambda: outputs.output_of(part.path))
        strings = string_columns.record_in(summary)
    wanted = Wanted(as_tables=as_tables, parses_tables=as_tables)
    for batch in file_format.read_wanted(part, ahead, wanted):
        count = batch.size
        if reader.position > reader.limit_bytes:
            positions = batch.keys() if isinstance(batch, TableBatch) else dict(batch.pairs)
            count = sum(position < reader.limit_bytes for position in positions)
        columns = _first_values(batch, min(count + 1, batch.size))
        written: list[Written] = [
            "strings" if n in strings else origin for n in range(len(columns))
        ]
        yield SampledRows(part.path, file_format, separator, written, columns)
        if count < batch.size:
            return


def _first_values(batch: Batch, count: int) -> dict[FieldName, Any]:
    """Return the values of each field in the first `count` records, as a tuple or an Arrow array.

    The batch is not consumed. Rows that don't fit their header are left out.
    """
    if isinstance(batch, ItemBatch):
        return dict(batch.table.slice(0, count).values.row())
    if isinstance(batch, TableBatch):
        return dict(zip(batch.table.column_names, batch.table.slice(0, count).columns))
    rows: list[Any] = [row for row in batch.part(0, count).values if not isinstance(row, bytes)]
    if rows and isinstance(rows[0], dict):
        return dict(zip(rows[0], zip(*map(dict.values, rows))))
    return dict(enumerate(itertools.zip_longest(*rows)))
