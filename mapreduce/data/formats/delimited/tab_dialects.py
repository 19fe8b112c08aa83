"""Recognizes a tab-separated file that quotes its fields, which "tsv" would misread.

    the value       databases and "tsv"       pandas and spreadsheets
    5" wide         5" wide                   "5"" wide"

A file does not say which kind it is. It is refused if it has the signs of quoting.

This module defines the signs, and `tab_checking` decides which lines are searched for them.
"""

import re
from abc import ABC, abstractmethod
from collections.abc import Iterator

from mapreduce.data.formats.contract import shown

_SHOWN_BYTES = 200

_QUOTED = re.compile(rb'"(?<![^\t\n]")((?:[^"]++|"")*+)(?:"(?=\t|\r*\n|\Z)|(\Z))')
"""Matches a quoted field. The second group is set if the data ends inside the field."""
_QUOTED_IN_LINE = re.compile(rb'"(?<![^\t\n]")(?:[^"\n]++|"")*+"(?=\t|\r*\n|\Z)')
_NEEDS_QUOTES = re.compile(rb'["\t\r\n,]|\A\Z')
"""Matches field content that a writer would quote. Spreadsheets quote commas even in TSV."""
_NOT_LETTERS = bytes(code for code in range(128) if not chr(code).isalpha()) + b"Ee"
"""The bytes that are no sign of a word. E can occur in numbers."""


class Evidence(ABC):
    """Collects one kind of evidence from blocks of lines that a file is quoted, not escaped."""

    is_refuted = False
    """True if a line shows that the file is escaped. No further lines are needed then."""

    @abstractmethod
    def add(self, data: bytes) -> None:
        """Inspect the next lines."""

    @abstractmethod
    def complete(self, after: Iterator[bytes]) -> None:
        """Inspect the lines after a slice, if the slice ends in the middle of a sign."""

    @property
    @abstractmethod
    def sign(self) -> str:
        """The reason to refuse the lines so far, or ""."""


class NeededQuotes(Evidence):
    """Looks for a field that a CSV-style writer had to quote. Any other quote refutes this."""

    def __init__(self) -> None:
        self._open_field = b""
        """The abridged beginning of a quoted field that continues in the next block."""
        self._tab_counts: set[int] = set()
        self._field = b""
        self._spanning_field = b""

    def add(self, data: bytes) -> None:
        if not self._open_field and b'"' not in data:
            return
        continued = self._open_field + data
        self._open_field = b""
        if b'"' in _QUOTED.sub(b"", continued):
            self.is_refuted = True
            return
        if self._field and continued.count(b'"') % 2 == 0:
            return  # the sign is complete, and no field is open
        self._tab_counts.update(line.count(b"\t") for line in data.splitlines() if line)
        for field in _QUOTED.finditer(continued):
            text = field[1]
            if field[2] is not None:
                beginning = text[:_SHOWN_BYTES].rstrip(b'"\n')
                lost_tab = b"\t" if b"\t" in text and b"\t" not in beginning else b""
                self._open_field = b'"' + beginning + lost_tab + b"\n"
            elif b"\t" in text and b"\n" in text:
                self._spanning_field = self._spanning_field or field[0]
            elif _NEEDS_QUOTES.search(text):
                self._field = self._field or field[0]

    def complete(self, after: Iterator[bytes]) -> None:
        while self._open_field and (data := next(after, b"")):
            # The first line with an odd number of quotes closes the field.
            lines = data.split(b"\n")
            last = next((at for at, line in enumerate(lines) if line.count(b'"') % 2), None)
            self.add(data if last is None else b"\n".join(lines[: last + 1]) + b"\n")

    @property
    def sign(self) -> str:
        # Stray quotes in different rows of a grid, as in a word count, can look like one field.
        is_grid = len(self._tab_counts) == 1
        field = self._field or (b"" if is_grid else self._spanning_field)
        return f"the field {_shown(field)} is in quotes" if field and not self.is_refuted else ""


class QuotedStrings(Evidence):
    """Looks for a file in which all strings are quoted. A word or any other quote refutes this.

    Fields that span lines are left to `NeededQuotes`.
    """

    def __init__(self) -> None:
        self._field = b""

    def add(self, data: bytes) -> None:
        has_quotes = b'"' in data
        unquoted = _QUOTED_IN_LINE.sub(b"", data) if has_quotes else data
        if b'"' in unquoted or _has_word(unquoted):
            self.is_refuted = True
        elif has_quotes and not self._field and (field := _QUOTED_IN_LINE.search(data)):
            self._field = field[0]

    def complete(self, after: Iterator[bytes]) -> None:
        """Do nothing, because this sign is within one line."""

    @property
    def sign(self) -> str:
        if self.is_refuted or not self._field:
            return ""
        return f"the field {_shown(self._field)} is in quotes"


def _has_word(data: bytes) -> bool:
    return bool(data.translate(None, _NOT_LETTERS))  # several times as fast as a pattern


def _shown(field: bytes) -> str:
    return shown(field.decode(errors="replace"))
