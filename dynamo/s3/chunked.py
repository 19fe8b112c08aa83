"""Decodes a request body in the aws-chunked encoding, and checks the signatures of its chunks.

body    = chunk* last trailer* CRLF
chunk   = HEX_SIZE [";chunk-signature=" HEX] CRLF BYTES CRLF
last    = "0" [";chunk-signature=" HEX] CRLF
trailer = NAME ":" VALUE CRLF
"""

import hashlib
import re
from collections.abc import Callable, Iterator

from dynamo.s3.errors import broken_body
from dynamo.s3.signatures import Signer

LINE_BYTES = 256
TRAILER_LINES = 16

_CHUNK = re.compile(r"([0-9a-fA-F]{1,16})(?:;chunk-signature=([0-9a-f]{64}))?")


class Decoder:
    """An incremental aws-chunked decoder. Input blocks need not end at chunk boundaries.

    >>> decoder = Decoder(None)
    >>> [*decoder.take(b"3\\r\\nab"), *decoder.take(b"c\\r\\n0\\r\\nx:y\\r\\n\\r\\n")]
    [b'ab', b'c']
    >>> decoder.end()
    {'x': 'y'}
    """

    def __init__(self, signer: Signer | None) -> None:
        self._signer = signer
        self._line = b""
        self._take_line: Callable[[str], None] = self._begin_chunk
        """The decoder's state: the method that handles the next complete line."""
        self._left_bytes = 0
        """The number of bytes of the current chunk that have not arrived yet."""
        self._signature = ""
        self._sha256 = hashlib.sha256()
        self._trailer: list[str] = []

    def take(self, block: bytes) -> Iterator[bytes]:
        """Decode the next block of the body, and yield the chunk data that it contains."""
        offset = 0
        while offset < len(block):
            if self._left_bytes:
                data = block[offset : offset + self._left_bytes]
                self._left_bytes -= len(data)
                if self._signer:
                    self._sha256.update(data)
                yield data
            else:
                newline = block.find(b"\n", offset, offset + LINE_BYTES)
                stop = newline + 1 if newline >= 0 else offset + LINE_BYTES
                data = block[offset:stop]
                self._extend_line(data)
            offset += len(data)

    def end(self) -> dict[str, str]:
        """Check that the body is complete, and return the headers in its trailer.

        Empty lines in the trailer are ignored, because clients differ in how many they send.
        """
        if self._line or self._take_line != self._extend_trailer:
            raise broken_body("it ends within a line, or before its last chunk")
        pairs = (line.partition(":") for line in self._trailer if line)
        trailer = {name.lower(): value.strip() for name, _, value in pairs}
        signature = trailer.pop("x-amz-trailer-signature", "")
        if self._signer and trailer:
            self._signer.check_trailer(signature, trailer)
        return trailer

    def _extend_line(self, data: bytes) -> None:
        self._line += data
        if len(self._line) > LINE_BYTES:
            raise broken_body(f"a line has more than {LINE_BYTES} bytes")
        if self._line.endswith(b"\n"):
            line = self._line[:-1].removesuffix(b"\r")
            self._line = b""
            self._take_line(line.decode("latin-1"))

    def _begin_chunk(self, line: str) -> None:
        if not (match := _CHUNK.fullmatch(line)):
            raise broken_body("a chunk does not begin with its size")
        self._left_bytes = int(match[1], 16)
        self._signature = match[2] or ""
        self._sha256 = hashlib.sha256()
        self._take_line = self._end_chunk
        if not self._left_bytes:
            self._check_signature()
            self._take_line = self._extend_trailer

    def _end_chunk(self, line: str) -> None:
        if line:
            raise broken_body("a chunk does not end after its size")
        self._check_signature()
        self._take_line = self._begin_chunk

    def _check_signature(self) -> None:
        if self._signer:
            self._signer.check_chunk(self._signature, self._sha256.hexdigest())

    def _extend_trailer(self, line: str) -> None:
        self._trailer.append(line)
        if len(self._trailer) >= TRAILER_LINES:
            raise broken_body("it goes on after its last chunk")
