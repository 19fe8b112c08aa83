"""Keeps the end of what a child process prints."""

import os

OUTPUT_BYTES = 64 << 10
"""The number of bytes kept from the end of an attempt's printed output."""
NEXT_TASK = b"\0\x1enext task\x1e\0"
"""A process prints this before it begins a task for which it has not waited."""


class OutputTail:
    """The last `OUTPUT_BYTES` bytes that were read from a pipe, up to the first `NEXT_TASK`."""

    def __init__(self, fd: int) -> None:
        os.set_blocking(fd, False)
        self.fd = fd
        self._outputs = [b""]

    def read(self) -> bool:
        """Read all available data. Returns False at the end of the pipe."""
        while True:
            try:
                data = os.read(self.fd, OUTPUT_BYTES)
            except BlockingIOError:
                return True
            if not data:
                return False
            outputs = (self._outputs[-1] + data).split(NEXT_TASK)
            self._outputs[-1:] = [output[-OUTPUT_BYTES:] for output in outputs]

    def clear(self) -> None:
        """Drop the current task's output, but keep that of later tasks."""
        self._outputs = self._outputs[1:] or [b""]

    def text(self) -> str:
        return self._outputs[0].decode("utf-8", "replace")
