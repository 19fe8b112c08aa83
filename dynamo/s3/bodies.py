"""Receives a request body, and verifies its declared length, checksums and signatures.

Bytes are passed on before they are verified, so a handler must not publish a file until the
whole body has been received.
"""

import hashlib
import re
from collections.abc import Callable, Generator, Mapping
from typing import NamedTuple, TypeVar

from dynamo.s3 import checksums
from dynamo.s3.chunked import Decoder
from dynamo.s3.errors import S3Error, broken_body, not_implemented
from dynamo.s3.messages import whole_number
from dynamo.s3.signatures import ALGORITHM, PAYLOAD, UNSIGNED, Signer

SIGNED_CHUNKS = (f"STREAMING-{ALGORITHM}-PAYLOAD", f"STREAMING-{ALGORITHM}-PAYLOAD-TRAILER")
UNSIGNED_CHUNKS = "STREAMING-UNSIGNED-PAYLOAD-TRAILER"
DECODED_LENGTH = "x-amz-decoded-content-length"
TRAILER = "x-amz-trailer"

_SHA256 = re.compile(r"[0-9a-fA-F]{64}")
_MD5 = re.compile(r"[0-9a-zA-Z+/]{22}==")


class Arrival(NamedTuple):
    """The next block of a request body, not yet decoded or verified."""

    block: bytes
    is_last: bool = False
    is_before_pause: bool = False
    """Whether the next block may be long in coming, so the handler must free its large buffers."""


Result = TypeVar("Result")
Steps = Generator[None, Arrival, Result]
"""A generator that consumes a request body.

It yields to wait for more of the body, is sent each `Arrival`, and returns its result.
"""


class Body:
    """The decoder and verifier of one request body.

    `payload` is the signed SHA-256 of the body, or a keyword such as `UNSIGNED-PAYLOAD`.
    """

    def __init__(self, headers: Mapping[str, str], payload: str, signer: Signer) -> None:
        self.checksums = {name: headers[name] for name in checksums.BY_HEADER if name in headers}
        """The client's checksums, by header name. `receive` adds those of the body's trailer."""
        self.md5 = checksums.md5()
        self._headers = headers
        self._sha256 = payload.lower() if _SHA256.fullmatch(payload) else ""
        self._trailing = set(headers.get(TRAILER, "").lower().replace(",", " ").split())
        self._decoder: Decoder | None = None
        if unknown := self._trailing - checksums.BY_HEADER.keys():
            raise not_implemented(f"the trailer {min(unknown)!r}")
        if "content-md5" in headers and not _MD5.fullmatch(headers["content-md5"]):
            raise S3Error("InvalidDigest", "Content-MD5 must be 16 bytes in Base64")
        if payload in (*SIGNED_CHUNKS, UNSIGNED_CHUNKS):
            if DECODED_LENGTH not in headers and payload != UNSIGNED_CHUNKS:
                raise S3Error("MissingContentLength", f"the request lacks {DECODED_LENGTH}")
            self._decoder = Decoder(signer if payload in SIGNED_CHUNKS else None)
        elif not self._sha256 and payload != UNSIGNED:
            raise S3Error("InvalidArgument", f"{PAYLOAD} must be a SHA-256, or {UNSIGNED}")

    def receive(
        self, write: Callable[[bytes], None], pause: Callable[[], object] = int
    ) -> Steps[None]:
        """Pass the decoded body to `write`, and then verify it. Call this method only once.

        `pause` is called before a possibly long wait for more bytes. By default it does nothing.
        """
        hashes = {name: checksums.BY_HEADER[name]() for name in {*self.checksums, *self._trailing}}
        sha256 = hashlib.sha256()
        size_bytes = 0
        all_hashes: list[checksums.Hash] = [self.md5, *hashes.values()]
        if self._sha256:
            all_hashes.append(sha256)

        def take(arrival: Arrival) -> bool:
            """Hash and write the bytes that arrived, and return whether more will follow."""
            # This is a separate function so that the suspended generator references no block.
            nonlocal size_bytes
            for block in self._decoder.take(arrival.block) if self._decoder else [arrival.block]:
                for hasher in all_hashes:
                    hasher.update(block)
                size_bytes += len(block)
                write(block)
            if arrival.is_before_pause:
                pause()
            return not arrival.is_last

        while take((yield)):
            pass
        trailer = self._checked_trailer(size_bytes)
        if self._sha256 and self._sha256 != sha256.hexdigest():
            raise S3Error("XAmzContentSHA256Mismatch", f"the body does not match {PAYLOAD}")
        if sent_md5 := self._headers.get("content-md5"):
            checksums.check("Content-MD5", sent_md5, checksums.text_of(self.md5))
        for name, sent in (*self.checksums.items(), *trailer.items()):
            checksums.check(name, sent, checksums.text_of(hashes[name]))
        self.checksums |= trailer

    def _checked_trailer(self, size_bytes: int) -> dict[str, str]:
        trailer = self._decoder.end() if self._decoder else {}
        announced = whole_number(self._headers.get(DECODED_LENGTH, str(size_bytes)), DECODED_LENGTH)
        if announced != size_bytes:
            raise broken_body(f"it has {size_bytes:,} bytes instead of {announced:,}")
        if trailer.keys() != self._trailing:
            raise broken_body(f"its trailer is not what {TRAILER} announces")
        return trailer
