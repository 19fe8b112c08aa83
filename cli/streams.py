"""Standard streams that lose no bytes.

With PYTHONUNBUFFERED or `python -u`, a write to stdout or stderr is one system call. A signal or a
full disk can cut it short, and neither `print` nor `writelines` notices.
"""

import io
import os
import sys
from typing import Any


class _CompleteWriter(io.FileIO):
    """An unbuffered file that repeats a short write until all bytes are written."""

    def write(self, data: Any, /) -> int:
        view = memoryview(data).cast("B")
        written = 0
        while written < len(view):
            written += os.write(self.fileno(), view[written:])
        return written


def complete_short_writes() -> None:
    """Replace unbuffered stdout and stderr with unbuffered streams that retry short writes."""
    for name, stream in (("stdout", sys.__stdout__), ("stderr", sys.__stderr__)):
        if stream and stream is getattr(sys, name) and isinstance(stream.buffer, io.RawIOBase):
            writer = _CompleteWriter(stream.fileno(), "w", closefd=False)
            text = io.TextIOWrapper(writer, stream.encoding, stream.errors, write_through=True)
            setattr(sys, name, text)
