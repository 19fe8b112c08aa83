"""Helpers that read in-memory files with any split points and block sizes."""

import itertools
from collections.abc import Iterator, Sequence
from typing import Any

from mapreduce.api import Pair
from mapreduce.data import formats
from mapreduce.data.slices import Slice


class BytesReader:
    """A reader for an in-memory file that cycles through the given block sizes."""

    def __init__(self, content: bytes, block_sizes: Sequence[int] = (1 << 20,)) -> None:
        self.content = content
        self.block_sizes = block_sizes

    def prepare(self, slices: Sequence[Slice]) -> None:
        pass

    def read(self, part: Slice, start: int, stop: int) -> Iterator[bytes]:
        stop = min(stop, len(self.content))
        for size in itertools.cycle(self.block_sizes):
            if start >= stop:
                return
            yield self.content[start : min(start + size, stop)]
            start += size


def read(
    name: str,
    content: bytes,
    cuts: Sequence[int] = (),
    block_sizes: Sequence[int] = (1 << 20,),
    path: str = "file",
) -> list[Pair]:
    """Split `content` at `cuts`, and return the records of all slices.

    Also assert that the records are the same whether or not a slice that begins after a newline
    sets `starts_record`, as slices of files in the store do.
    """
    found = _read(name, content, cuts, block_sizes, path, told=False)
    told = _read(name, content, cuts, block_sizes, path, told=True)
    assert str(found) == str(told)  # Compare as strings, because nan != nan.
    return found


def _read(
    name: str,
    content: bytes,
    cuts: Sequence[int],
    block_sizes: Sequence[int],
    path: str,
    told: bool,
) -> list[Pair]:
    reader = BytesReader(content, block_sizes)
    borders = [0, *sorted({cut for cut in cuts if 0 < cut < len(content)}), len(content)]
    found: list[Pair] = []
    for start, stop in itertools.pairwise(borders):
        behind_newline = told and content[start - 1 : start] == b"\n"
        part = Slice(path, start, stop, starts_record=start == 0 or behind_newline)
        for batch in formats.reading(name).read(part, reader):
            pairs = list(batch.pairs)
            assert len(pairs) == batch.size
            found += pairs
    return found


def encoded(name: str, pairs: Sequence[Any]) -> bytes:
    """Return the bytes of a file that contains `pairs` in the output format `name`."""
    blocks = list(formats.encode(name, pairs))
    assert sum(count for _, count in blocks) == len(pairs)
    return b"".join(block for block, _ in blocks)


def decoded(name: str, content: bytes) -> list[Pair]:
    """Return the pairs that a job's result reads from an output file."""
    return list(formats.decode_output(name, [content], "part-00000"))


def tables(
    name: str, content: bytes, cuts: Sequence[int] = (), block_sizes: Sequence[int] = (1 << 20,)
) -> list[formats.TableBatch]:
    """Split `content` at `cuts`, and return the tables of all slices."""
    borders = [0, *sorted({cut for cut in cuts if 0 < cut < len(content)}), len(content)]
    read_tables = formats.table_reader(formats.reading(name))
    reader = BytesReader(content, block_sizes)
    return [
        batch
        for start, stop in itertools.pairwise(borders)
        for batch in read_tables(Slice("file", start, stop, starts_record=start == 0), reader)
    ]
