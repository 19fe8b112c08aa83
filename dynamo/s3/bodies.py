"""The body of a request: decodes aws-chunked, and checks all that the client says about the bytes.

    body    = chunk* last trailer* CRLF
    chunk   = HEX_SIZE [";chunk-signature=" HEX] CRLF BYTES CRLF
    last    = "0" [";chunk-signature=" HEX] CRLF
    trailer = NAME ":" VALUE CRLF

Bytes are passed on before they are checked, so nothing may be published before the body has ended.
"""

import hashlib
import re
from collections.abc import Iterable, Iterator, Mapping

from dynamo.s3 import checksums
from dynamo.s3.errors import S3Error, not_implemented
from dynamo.s3.messages import whole_number
from dynamo.s3.signatures import ALGORITHM, PAYLOAD, UNSIGNED, Signer

SIGNED_CHUNKS = (f"STREAMING-{ALGORITHM}-PAYLOAD", f"STREAMING-{ALGORITHM}-PAYLOAD-TRAILER")
UNSIGNED_CHUNKS = "STREAMING-UNSIGNED-PAYLOAD-TRAILER"
DECODED_LENGTH = "x-amz-decoded-content-length"
TRAILER = "x-amz-trailer"
LINE_BYTES = 256
TRAILER_LINES = 16

_CHUNK = re.compile(r"([0-9a-fA-F]{1,16})(?:;chunk-signature=([0-9a-f]{64}))?")


class Body:
    """Iterate over it once. `payload` is what the signature says about the body."""

    def __init__(
        self, blocks: Iterable[bytes], headers: Mapping[str, str], payload: str, signer: Signer
    ) -> None:
        self.checksums = {name: headers[name] for name in checksums.BY_HEADER if name in headers}
        """By header. Those of the trailer are added at the end."""
        self.md5 = checksums.md5()
        self._headers = headers
        self._sha256 = payload.lower() if re.fullmatch(r"[0-9a-fA-F]{64}", payload) else ""
        self._trailing = set(headers.get(TRAILER, "").lower().replace(",", " ").split())
        self._trailer: dict[str, str] = {}
        self._blocks = blocks
        if unknown := self._trailing - checksums.BY_HEADER.keys():
            raise not_implemented(f"the trailer {min(unknown)!r}")
        if not re.fullmatch(r"[0-9a-zA-Z+/]{22}==", headers.get("content-md5", "A" * 22 + "==")):
            raise S3Error("InvalidDigest", "Content-MD5 must be 16 bytes in Base64")
        if payload in (*SIGNED_CHUNKS, UNSIGNED_CHUNKS):
            if DECODED_LENGTH not in headers and payload != UNSIGNED_CHUNKS:
                raise S3Error("MissingContentLength", f"the request lacks {DECODED_LENGTH}")
            self._blocks = decoded(
                blocks, signer if payload in SIGNED_CHUNKS else None, self._trailer
            )
        elif not self._sha256 and payload != UNSIGNED:
            raise S3Error("InvalidArgument", f"{PAYLOAD} must be a SHA-256, or {UNSIGNED}")

    def __iter__(self) -> Iterator[bytes]:
        hashes = {name: checksums.BY_HEADER[name]() for name in {*self.checksums, *self._trailing}}
        sha256, size_bytes = hashlib.sha256(), 0
        for block in self._blocks:
            for one in (self.md5, *hashes.values(), *[sha256] * bool(self._sha256)):
                one.update(block)
            size_bytes += len(block)
            yield block
        self._check_end(size_bytes)
        if self._sha256 and self._sha256 != sha256.hexdigest():
            raise S3Error("XAmzContentSHA256Mismatch", f"the body does not have its {PAYLOAD}")
        if sent_md5 := self._headers.get("content-md5"):
            checksums.check("Content-MD5", sent_md5, checksums.text_of(self.md5))
        for name, sent in (*self.checksums.items(), *self._trailer.items()):
            checksums.check(name, sent, checksums.text_of(hashes[name]))
        self.checksums |= self._trailer

    def _check_end(self, size_bytes: int) -> None:
        announced = whole_number(self._headers.get(DECODED_LENGTH, str(size_bytes)), DECODED_LENGTH)
        if announced != size_bytes:
            raise _broken(f"it has {size_bytes:,} bytes instead of {announced:,}")
        if self._trailer.keys() != self._trailing:
            raise _broken(f"its trailer is not what {TRAILER} announces")


def decoded(
    blocks: Iterable[bytes], signer: Signer | None, trailer: dict[str, str]
) -> Iterator[bytes]:
    """The bytes of the chunks. Fills `trailer` at the end.

    >>> trailer = {}
    >>> list(decoded([b"2\\r\\nab\\r\\n0\\r\\nx:y\\r\\n\\r\\n"], None, trailer)), trailer
    ([b'ab'], {'x': 'y'})
    """
    reader, size_bytes = _Reader(blocks), -1
    while size_bytes:
        if not (match := _CHUNK.fullmatch(reader.line() or "")):
            raise _broken("a chunk is missing, or does not begin with its size")
        size_bytes, sha256 = int(match[1], 16), hashlib.sha256()
        for block in reader.take(size_bytes):
            if signer:
                sha256.update(block)
            yield block
        if size_bytes and reader.line() != "":
            raise _broken("a chunk does not end after its size")
        if signer:
            signer.check_chunk(match[2] or "", sha256.hexdigest())
    trailer.update(_trailer(reader))
    signature = trailer.pop("x-amz-trailer-signature", "")
    if signer and trailer:
        signer.check_trailer(signature, trailer)


def _trailer(reader: "_Reader") -> Iterator[tuple[str, str]]:
    """Clients differ in the empty lines that they put into it."""
    for _ in range(TRAILER_LINES):
        if (line := reader.line()) is None:
            return
        if line:
            name, _colon, value = line.partition(":")
            yield name.lower(), value.strip()
    raise _broken("it goes on after its last chunk")


class _Reader:
    def __init__(self, blocks: Iterable[bytes]) -> None:
        self._blocks = filter(None, blocks)
        self._block = b""
        self._at = 0

    def line(self) -> str | None:
        """Without its end. None if no byte is left."""
        while (end := self._block.find(b"\n", self._at, self._at + LINE_BYTES)) < 0:
            rest = self._block[self._at :]
            if len(rest) >= LINE_BYTES:
                raise _broken(f"a line has more than {LINE_BYTES} bytes")
            if not (more := next(self._blocks, b"")):
                if rest:
                    raise _broken("it ends within a line")
                return None
            self._block, self._at = rest + more, 0
        line, self._at = self._block[self._at : end], end + 1
        return line.removesuffix(b"\r").decode("latin-1")

    def take(self, size_bytes: int) -> Iterator[bytes]:
        while size_bytes:
            if self._at == len(self._block):
                self._block, self._at = next(self._blocks, b""), 0
            if not (taken := self._block[self._at : self._at + size_bytes]):
                raise _broken("it ends within a chunk")
            self._at += len(taken)
            size_bytes -= len(taken)
            yield taken


def _broken(why: str) -> S3Error:
    return S3Error("IncompleteBody", f"the body is broken: {why}; nothing was stored")
