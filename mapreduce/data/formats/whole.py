"""The format "whole": each file is one record.

    read:     key: the path of the file; value: its content as text, or with bytes=yes as bytes.

The whole file is read into memory, up to `max_file_mib`. Line ends are not converted.
"""

import functools
import resource
from collections.abc import Iterator
from dataclasses import dataclass
from typing import ClassVar, NamedTuple

from dynamo.system.resources import allowed_memory_bytes
from mapreduce.data.formats.contract import Batch, FileTooLarge
from mapreduce.data.formats.text.textfile import TextFormat
from mapreduce.data.slices import Reader, Slice


@dataclass(frozen=True, kw_only=True)
class ReadWhole(TextFormat):
    """Reads each file as one record: (path, content)."""

    bytes: bool = False
    max_file_mib: int = 0
    """The maximum size of an unpacked file, or 0 for half of the task's memory."""
    splittable: ClassVar[bool] = False

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.max_file_mib < 0:
            raise ValueError(f"max_file_mib is at least 0, not {self.max_file_mib}")

    @property
    def keeps_archives(self) -> bool:
        """True if an archive is read as one record, instead of the files in it."""
        return self.bytes

    def read(self, part: Slice, reader: Reader) -> Iterator[Batch]:
        reader = _LimitedReader(reader, self.max_file_mib)
        content: str | bytes
        if self.bytes:
            content = b"".join(reader.read(part, part.start, part.stop))
        else:
            content = "".join(block.text() for block in self.blocks(part, reader))
        yield Batch([(part.visible_path, content)])


class _LimitedReader(NamedTuple):
    """A reader that refuses a large file at once, or as soon as unpacking it shows its size."""

    reader: Reader
    max_mib: int

    def read(self, part: Slice, start: int, stop: int) -> Iterator[bytes]:
        max_mib = self.max_mib or _half_of_memory_mib(resource.getrlimit(resource.RLIMIT_DATA)[0])
        size_bytes = 0
        for block in self.reader.read(part, start, stop):
            size_bytes += len(block)
            if max(size_bytes, part.size_bytes) > max_mib << 20:
                raise FileTooLarge(
                    f"{part.path!r} is larger than {max_mib:,} MiB, the limit of the format whole: "
                    "use the format files, which passes the path of a local copy. The limit is the "
                    "option max_file_mib, or else half of the task's memory"
                )
            yield block


@functools.cache
def _half_of_memory_mib(process_limit_bytes: int) -> int:
    """Return the size above which a file can't be read, because joining its blocks copies them."""
    limit_bytes = allowed_memory_bytes()
    if process_limit_bytes != resource.RLIM_INFINITY:
        limit_bytes = min(limit_bytes, process_limit_bytes)
    return limit_bytes // 2 >> 20
