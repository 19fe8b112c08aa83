"""The checksums that S3 clients send, in Base64, in `x-amz-checksum-NAME` headers.

A file's checksums are stored among the headers in its manifest. The checksum of a multipart
upload either covers all bytes or is *composite*: the checksum of the parts' checksums,
followed by "-" and the number of parts.
"""

import base64
import hashlib
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cache, partial
from typing import Any, Protocol

import anycrc

from dynamo.s3.errors import S3Error, not_implemented

PREFIX = "x-amz-checksum-"
ALGORITHM, MODE, TYPE = (PREFIX + name for name in ("algorithm", "mode", "type"))
COMPOSITE = "COMPOSITE"
FULL_OBJECT = "FULL_OBJECT"

_model = cache(anycrc.Model)


class Hash(Protocol):
    def update(self, data: bytes, /) -> None: ...

    def digest(self) -> bytes: ...


class _Crc:
    def __init__(self, model: str, size_bytes: int) -> None:
        self._model: Any = _model(model)
        self._size_bytes = size_bytes
        self._value: int = self._model.calc(b"")

    def update(self, data: bytes) -> None:
        self._value = self._model.calc(data, self._value)

    def append(self, digest: bytes, size_bytes: int) -> None:
        """Extend the CRC by data of which only the CRC (`digest`) and the length are known."""
        self._value = self._model.combine(self._value, int.from_bytes(digest), size_bytes)

    def digest(self) -> bytes:
        return self._value.to_bytes(self._size_bytes)


md5 = partial(hashlib.md5, usedforsecurity=False)

BY_HEADER: Mapping[str, Callable[[], Hash]] = {
    f"{PREFIX}crc32": partial(_Crc, "CRC32", 4),
    f"{PREFIX}crc32c": partial(_Crc, "CRC32C", 4),
    f"{PREFIX}crc64nvme": partial(_Crc, "CRC64-NVME", 8),
    f"{PREFIX}md5": md5,
    f"{PREFIX}sha1": partial(hashlib.sha1, usedforsecurity=False),
    f"{PREFIX}sha256": hashlib.sha256,
    f"{PREFIX}sha512": hashlib.sha512,
}


def compute(header: str, blocks: Iterable[bytes]) -> str:
    """Return the Base64 checksum of `blocks`, using the algorithm that `header` names.

    >>> compute("x-amz-checksum-crc32", [b"1234", b"56789"])
    'y/Q5Jg=='
    """
    checksum = BY_HEADER[header]()
    for block in blocks:
        checksum.update(block)
    return text_of(checksum)


def composite(header: str, part_checksums: Sequence[str]) -> str:
    return f"{compute(header, map(base64.b64decode, part_checksums))}-{len(part_checksums)}"


def combined(header: str, part_checksums: Sequence[str], sizes: Sequence[int]) -> str:
    """Return the checksum of a whole file, computed from the checksums and sizes of its parts.

    Only CRCs can be combined in this way. For other algorithms, return "".

    >>> crc32 = "x-amz-checksum-crc32"
    >>> combined(crc32, [compute(crc32, [b"1234"]), compute(crc32, [b"56789"])], [4, 5])
    'y/Q5Jg=='
    """
    if not isinstance(checksum := BY_HEADER[header](), _Crc):
        return ""
    for encoded, size_bytes in zip(part_checksums, sizes):
        checksum.append(base64.b64decode(encoded), size_bytes)
    return text_of(checksum)


def asked_for(headers: Mapping[str, str]) -> str:
    """Return the header name for the checksum algorithm that a request chose, or "" if none."""
    header = PREFIX + headers[ALGORITHM].lower() if ALGORITHM in headers else ""
    if header and header not in BY_HEADER:
        raise not_implemented(f"the checksum {headers[ALGORITHM]!r}")
    return header


def checksum_headers(headers: Iterable[tuple[str, str]]) -> dict[str, str]:
    """Return only the checksum headers among `headers`."""
    return {name: value for name, value in headers if name in BY_HEADER}


def type_of(stored: Mapping[str, str]) -> str | None:
    """Return the type of a file's checksums: `COMPOSITE`, `FULL_OBJECT`, or None if it has none."""
    if not stored:
        return None
    return COMPOSITE if "-" in min(stored.values()) else FULL_OBJECT


def as_headers(stored: Mapping[str, str]) -> dict[str, str]:
    return {**stored, TYPE: kind} if (kind := type_of(stored)) else {}


def as_elements(stored: Mapping[str, str]) -> dict[str, str | None]:
    return {
        **{tag_of(name): value for name, value in stored.items()},
        "ChecksumType": type_of(stored),
    }


def tag_of(header: str) -> str:
    return "Checksum" + header.removeprefix(PREFIX).upper()


def text_of(checksum: Hash) -> str:
    return base64.b64encode(checksum.digest()).decode()


def check(header: str, sent: str, actual: str) -> None:
    if sent != actual:
        raise S3Error(
            "BadDigest",
            f"{header} is {sent!r}, but the bytes have {actual!r}; nothing was stored",
        )
