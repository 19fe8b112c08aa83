"""The checksums that clients send, each in Base64 in a header x-amz-checksum-NAME."""

import base64
import hashlib
from collections.abc import Callable, Iterable, Mapping
from functools import cache, partial
from typing import Any, Protocol

import anycrc

from dynamo.s3.errors import S3Error

PREFIX = "x-amz-checksum-"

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


def of(header: str, blocks: Iterable[bytes]) -> str:
    """
    >>> of("x-amz-checksum-crc32", [b"1234", b"56789"])
    'y/Q5Jg=='
    """
    checksum = BY_HEADER[header]()
    for block in blocks:
        checksum.update(block)
    return text_of(checksum)


def text_of(checksum: Hash) -> str:
    return base64.b64encode(checksum.digest()).decode()


def check(header: str, sent: str, found: str) -> None:
    if sent != found:
        raise S3Error(
            "BadDigest",
            f"{header} is {sent!r}, but the bytes have {found!r}; nothing was stored",
        )
