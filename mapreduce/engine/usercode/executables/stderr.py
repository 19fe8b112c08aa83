"""Parses the standard error of an executable."""

import re
import sys

from mapreduce.api import Context

STDERR_BYTES = 4 << 10
"""How many of the last bytes of a program's stderr are shown if it fails."""
_REPORT = b"reporter:"
_COUNTER = re.compile(r"reporter:counter:([^,]*),([^,]*),\s*(-?\d+)\s*")
_STATUS = "reporter:status:"


class StderrParser:
    """Extracts Hadoop's `reporter:` counter and status lines from stderr, and logs the rest."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._unfinished = b""
        self._tail = b""

    @property
    def tail(self) -> str:
        """The end of the log."""
        return self._tail.decode(errors="backslashreplace").rstrip("\n")

    def parse(self, block: bytes) -> None:
        """Parse the next block.

        >>> context = Context()
        >>> stderr = StderrParser(context)
        >>> stderr.parse(b"reporter:counter:words,long,2\\nrepor")
        >>> stderr.parse(b"ter:status:half\\n")
        >>> context.counters["words.long"], context.status, stderr.tail
        (2, 'half', '')
        """
        if end := block.rfind(b"\n") + 1:
            lines = self._unfinished + block[:end]
            self._unfinished = block[end:]
            self._log(self._without_reports(lines))
        else:
            self._unfinished += block
        if len(self._unfinished) > STDERR_BYTES and not self._unfinished.startswith(_REPORT):
            self._log(self._unfinished)
            self._unfinished = b""

    def _without_reports(self, lines: bytes) -> bytes:
        if _REPORT not in lines:
            return lines
        return b"".join(line for line in lines.splitlines(True) if not self._is_report(line))

    def finish(self) -> None:
        """Parse the last line, which may lack a newline."""
        if self._unfinished and not self._is_report(self._unfinished):
            self._log(self._unfinished)

    def _log(self, text: bytes) -> None:
        if not text:
            return
        self._tail = (self._tail + text)[-STDERR_BYTES:]
        sys.stderr.write(text.decode(errors="backslashreplace"))

    def _is_report(self, line: bytes) -> bool:
        if not line.startswith(_REPORT):
            return False
        text = line.decode(errors="replace").rstrip("\n")
        if counter := _COUNTER.fullmatch(text):
            group, name, amount = counter.groups()
            self._context.count(f"{group}.{name}", int(amount))
        elif text.startswith(_STATUS):
            self._context.status = text[len(_STATUS) :].strip()
        else:
            return False  # an invalid report goes to the log
        return True
