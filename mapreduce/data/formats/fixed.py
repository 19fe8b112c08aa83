"""The format "fixed:size=N": binary records of N bytes, without separators.

    read:     key: the position of the record in its file in bytes; value: its bytes.

A file whose size is not a multiple of N is refused.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from mapreduce.data.formats.contract import Batch, ReadFormat
from mapreduce.data.formats.ranges import bytes_from, stop_of
from mapreduce.data.formats.text.textfile import place
from mapreduce.data.slices import Reader, Slice
from mapreduce.errors import BadRecord


@dataclass(frozen=True, kw_only=True)
class ReadFixed(ReadFormat):
    """Reads records of `size` bytes as (byte offset, bytes)."""

    size: int

    def __post_init__(self) -> None:
        if self.size < 1:
            raise ValueError(f"`size` must be at least 1 byte, not {self.size}")

    def read(self, part: Slice, reader: Reader) -> Iterator[Batch]:
        size = self.size
        # The first record that begins in the slice is at the next multiple of the size.
        position = -(-part.start // size) * size
        if position >= stop_of(part):
            return
        for data in _multiples(bytes_from(part, reader, position), size):
            fitting = min(len(data), max(0, stop_of(part) - position + size - 1) // size * size)
            if fitting % size:
                raise BadRecord(
                    f"{place(part, position + fitting // size * size)}: the file ends after "
                    f"{fitting % size} of the {size:,} bytes of a record; check the option `size`"
                )
            records = [data[at : at + size] for at in range(0, fitting, size)]
            if records:
                yield Batch(records, range(position, position + fitting, size).__iter__)
            position += fitting
            if position >= stop_of(part):
                return


def _multiples(blocks: Iterator[bytes], size: int) -> Iterator[bytes]:
    """Regroup a stream so that each block but the last is a multiple of `size` bytes long."""
    pending: list[bytes] = []
    pending_bytes = 0
    for block in blocks:
        pending.append(block)
        pending_bytes += len(block)
        if pending_bytes >= size:
            data = b"".join(pending)
            cut = len(data) // size * size
            yield data[:cut]
            pending = [data[cut:]]
            pending_bytes = len(data) - cut
    if pending_bytes:
        yield b"".join(pending)
