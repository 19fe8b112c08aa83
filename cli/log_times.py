"""Puts the time at the start of each line that a master or worker writes to its log."""

import sys
import threading
from datetime import datetime
from typing import Any, TextIO


class _TimedStream:
    """A text stream that begins each line with the local time, in the format of a node's log."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream
        self._is_at_line_start = True
        self._lock = threading.RLock()

    def write(self, text: str) -> int:
        if text == "":
            return 0
        prefix = datetime.now().isoformat(" ", "milliseconds").replace(".", ",") + " "
        timed = text[:-1].replace("\n", "\n" + prefix) + text[-1]
        with self._lock:
            self._stream.write(prefix + timed if self._is_at_line_start else timed)
            self._is_at_line_start = text.endswith("\n")
        return len(text)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)


def add_to_output() -> None:
    """Begin each further line of this process's stdout and stderr with the time.

    A logging format would not be enough, because warnings, the tracebacks of threads and
    greenlets, and the command's final error don't pass through `logging`.
    """
    for name in ("stdout", "stderr"):
        if stream := getattr(sys, name):
            setattr(sys, name, _TimedStream(stream))
