"""The format "whole": each file is one record.

    read:     key: the path of the file; value: its content as text, or with bytes=yes as bytes.

The whole file is read into memory. Line ends are not converted.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import ClassVar

from mapreduce.data.formats.contract import Batch
from mapreduce.data.formats.text.textfile import TextFormat
from mapreduce.data.slices import Reader, Slice


@dataclass(frozen=True, kw_only=True)
class ReadWhole(TextFormat):
    """Reads each file as one record: (path, content)."""

    bytes: bool = False
    splittable: ClassVar[bool] = False

    @property
    def keeps_archives(self) -> bool:
        """True if an archive is read as one record, instead of the files in it."""
        return self.bytes

    def read(self, part: Slice, reader: Reader) -> Iterator[Batch]:
        content: str | bytes
        if self.bytes:
            content = b"".join(reader.read(part, part.start, part.stop))
        else:
            content = "".join(block.text() for block in self.blocks(part, reader))
        yield Batch([(part.path, content)])
