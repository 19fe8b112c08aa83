"""Multipart uploads of unknown size, whose parts grow to stay within S3's 10,000 parts."""

from typing import Any, Self

FIRST_PART_BYTES = 8 << 20
"""The initial upload part size. Parts are buffered in memory, so it is below s3fs's 50 MB."""
SHARE = 1024
"""Beyond 8 GiB, each upload part is 1/1024 of the bytes written before it.

About 7,700 parts then reach both of S3's size limits: 5 TiB per file and 5 GiB per part.
"""


def part_bytes(written_bytes: int) -> int:
    """Return the size of the next upload part."""
    return max(FIRST_PART_BYTES, written_bytes // SHARE)


class GrowingUpload:
    """A wrapper for an s3fs file that increases the upload's part size as the file grows."""

    def __init__(self, file: Any) -> None:
        self._file = file

    def write(self, data: bytes) -> int:
        self._file.blocksize = part_bytes(self._file.offset or 0)
        written: int = self._file.write(data)
        return written

    def close(self) -> None:
        self._file.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self._file.__exit__(*error)
