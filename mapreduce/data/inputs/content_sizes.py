"""Measures the decompressed size of small files, which may expand thousands of times."""

import contextlib
from collections.abc import Iterator, Sequence

from dynamo.errors import DynamoError
from dynamo.store import Store
from mapreduce.data import formats
from mapreduce.data.codecs import archive_of, codec_of
from mapreduce.data.formats.by_ending import format_of
from mapreduce.data.inputs.reader import files_of, open_reader
from mapreduce.data.locations import file_name
from mapreduce.data.slices import Slice


def is_compressed(part: Slice, input_format: str) -> bool:
    name = file_name(part.path)
    return bool(codec_of(name) or archive_of(name) or _is_parquet(part, input_format))


def measured(parts: Sequence[Slice], input_format: str, store: Store, max_bytes: float) -> int:
    """Return the total decompressed size of some whole files.

    Counting stops once it exceeds `max_bytes`. It also stops silently at an error, because the
    task that reads the file will report that error.
    """
    size_bytes = 0
    with contextlib.suppress(DynamoError, OSError):
        for block_bytes in _sizes(parts, input_format, store):
            if (size_bytes := size_bytes + block_bytes) > max_bytes:
                break
    return size_bytes


def _sizes(parts: Sequence[Slice], input_format: str, store: Store) -> Iterator[int]:
    reader = open_reader(store)
    read_format = formats.reading(input_format)
    reader.prepare(parts)
    for part in parts:
        for file, file_reader in files_of(part, reader, read_format):
            if _is_parquet(file, input_format):
                read = formats.table_reader(read_format)
                from mapreduce.data.formats.arrow.table_sizes import decoded_bytes  # needs pyarrow

                yield from (decoded_bytes(batch.table) for batch in read(file, file_reader))
            else:
                yield from map(len, file_reader.read(file, 0, file.stop))


def _is_parquet(part: Slice, input_format: str) -> bool:
    name = format_of(part.path) if input_format.startswith("auto") else input_format
    return name.startswith("parquet")
