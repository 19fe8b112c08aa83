"""Keeps the end of what a child process prints."""

import os

OUTPUT_BYTES = 64 << 10
"""The number of bytes kept from the end of an attempt's printed output."""


class OutputTail:
    """The last `OUTPUT_BYTES` bytes that were read from a pipe."""

    def __init__(self, fd: int) -> None:
        os.set_blocking(fd, False)
        self.fd = fd
        self._data = bytearray()

    def read(self) -> bool:
        """Read all available data. Returns False at the end of the pipe."""
        while True:
            try:
                data = os.read(self.fd, OUTPUT_BYTES)
            except BlockingIOError:
                return True
            if not data:
                return False
            self._data += data
            del self._data[:-OUTPUT_BYTES]

    def clear(self) -> None:
        self._data.clear()

    def text(self) -> str:
        return self._data.decode("utf-8", "replace")
