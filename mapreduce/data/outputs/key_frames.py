"""The format of the parts of a `keys:PREFIX` output.

part  = *frame
frame = length of the body (4 bytes, big-endian)  body
body  = a msgpack map: key without the prefix -> value
"""

from collections import deque
from collections.abc import Iterable

import msgspec

from dynamo import files
from dynamo.store import Store
from mapreduce.data.outputs.parts import Part
from mapreduce.data.outputs.store import manifest_of
from mapreduce.errors import JobError

READ_BYTES = 16 << 20
_LENGTH_BYTES = 4


def encode_frame(items: dict[str, bytes]) -> bytes:
    body = msgspec.msgpack.encode(items)
    return len(body).to_bytes(_LENGTH_BYTES) + body


class FrameReader:
    """Reads the frames of parts in order. Unlike a generator, it can continue after an error."""

    def __init__(self, store: Store, parts: Iterable[Part]) -> None:
        self.frames_read = 0
        self._store = store
        self._parts = deque(parts)
        self._offset = 0
        self._buffer = bytearray()

    def next_frame(self) -> dict[str, bytes] | None:
        """Return the body of the next frame, or None after the last frame."""
        buffer = self._buffer
        while len(buffer) < (end := _LENGTH_BYTES + int.from_bytes(buffer[:_LENGTH_BYTES])):
            if not self._parts:
                return None
            self._read_more()
        frame = msgspec.msgpack.decode(buffer[_LENGTH_BYTES:end], type=dict[str, bytes])
        del buffer[:end]
        self.frames_read += 1
        return frame

    def _read_more(self) -> None:
        manifest = manifest_of(self._parts[0])
        if self._offset < manifest.size_bytes:
            stop = min(self._offset + READ_BYTES, manifest.size_bytes)
            self._buffer += b"".join(files.read_range(self._store, manifest, self._offset, stop))
            self._offset = stop
        elif self._buffer:
            raise JobError("a part of the output ends inside a frame")
        else:
            self._parts.popleft()
            self._offset = 0
