"""Ranges of numbers as input, for jobs that compute instead of reading files.

    range:COUNT           the numbers from 0 to COUNT - 1, each in its own map task
    range:COUNT:each=N    N numbers for each task

A record is (number, number). The positions in slices are numbers instead of bytes.

`Items` are planned as the range of their indexes. `mapreduce.engine.usercode.shipping.items` reads
them.

    items:COUNT:each=N:DIGEST-K    the K-th list of the job with this content
"""

import functools
import re
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from mapreduce.api import Items
from mapreduce.data.formats import Batch, ReadFormat
from mapreduce.data.inputs.sources import SPLITS_LIMIT, Extent, InputFile
from mapreduce.data.slices import Reader, Slice
from mapreduce.errors import JobError

BATCH_NUMBERS = 4096
_RANGE = re.compile(r"range:(?P<count>\d{1,18})(:each=(?P<each>0*[1-9]\d{0,17}))?")
_ITEMS = re.compile(r"items:(?P<count>\d+):each=(?P<each>[1-9]\d*):(?P<digest>[0-9a-f]+)-\d+")


class Numbers(NamedTuple):
    """A parsed range input: its size, the numbers per task, and for `Items` their digest."""

    size: int
    each: int
    digest: str = ""


class RangeSource:
    """Divides a range into tasks. There is nothing to read."""

    def find(self, path: str, split_bytes: int) -> Iterable[InputFile]:
        count, each, digest = parsed(path)
        if -(-count // each) > SPLITS_LIMIT:
            more = -(-count // 1000)
            example = f"Items(..., per_task={more})" if digest else f"range:{count}:each={more}"
            raise JobError(
                f"{path} would be {-(-count // each):,} map tasks, and {SPLITS_LIMIT:,} is the "
                f"limit: give each task more numbers, as in {example}"
            )
        starts = range(0, count, each)
        extents = tuple(Extent(start, min(start + each, count)) for start in starts)
        return [InputFile(path, "items" if digest else "", digest, extents)]

    def prepare(self, slices: Sequence[Slice]) -> None:
        """Do nothing, because a range has no files to look up."""

    def read(self, part: Slice, start: int, stop: int) -> Iterator[bytes]:
        """Return no bytes, because `ReadRange` generates the numbers."""
        return iter(())


def path_of(items: Items, number: int) -> str:
    return f"items:{items.count}:each={items.per_task}:{items._digest}-{number}"


def parsed(path: str) -> Numbers:
    """Parse a `range:` or `items:` path, or raise `JobError`.

    >>> parsed("range:10000").each, parsed("range:10000:each=100")
    (1, Numbers(size=10000, each=100, digest=''))
    """
    if match := _ITEMS.fullmatch(path):
        return Numbers(int(match["count"]), int(match["each"]), match["digest"])
    match = _RANGE.fullmatch(path)
    if match is None:
        raise JobError(
            f"{path!r} is not a range of numbers: write range:10000 for the numbers 0 to 9999, "
            "each in its own task, or range:10000:each=100 for 100 numbers in each task"
        )
    return Numbers(int(match["count"]), int(match["each"] or 1))


class ReadRange(ReadFormat):
    """The format that yields a range's numbers as records, whatever the job's input format."""

    def read(self, part: Slice, reader: Reader) -> Iterator[Batch]:
        for start in range(part.start, part.stop, BATCH_NUMBERS):
            numbers = range(start, min(start + BATCH_NUMBERS, part.stop))
            yield Batch(numbers, functools.partial(iter, numbers))
