r"""Tells the two kinds of tab-separated files apart.

    the value       escaped: databases, "tsv"       quoted: pandas, spreadsheets
    5" wide         5" wide                         "5"" wide"
    C:\new          C:\\new                         C:\new

A file does not say which kind it is, and many could be both. "tsv" reads it as escaped, unless that
changes a value and the file has the signs of the other kind. Then it is refused, never guessed.
"""

import re

_QUOTED = re.compile(rb'"(?<![^\t\n]")((?:[^"]++|"")*+)(?:"(?=\t|\r*\n|\Z)|(\Z))')
"""Matches a quoted field. The second group is set if the data ends inside the field."""
_NEEDS_QUOTES = re.compile(rb'["\t\r\n,]|\A\Z')
"""Matches field content that a writer would quote. Spreadsheets quote commas even in TSV."""
_WORD = re.compile(rb"[A-DF-Za-df-z\x80-\xff]")
"""Matches a letter, except E, which can occur in numbers."""
_ESCAPE = re.compile(rb"\\[tnrbfv\\]")
_NONE = re.compile(rb"\\N(?<![^\t\n]\\N)(?![^\t\r\n])")
_PATH = re.compile(rb":(?<=\b[A-Z]:)\\[tnrbfv][a-z]")


class Signs:
    """Collects evidence from a slice's blocks that a TSV file is quoted rather than escaped."""

    def __init__(self) -> None:
        self._has_plain_quotes = self._has_none = self._has_plain_backslashes = False
        self._escape = b""

    def quoted_field(self, data: bytes) -> bytes:
        r"""Return a field in `data` that a CSV-style writer seems to have quoted, or b"".

        >>> Signs().quoted_field(b'1\t"5"" wide"\n'), Signs().quoted_field(b'"a,"\t5" wide\n')
        (b'"5"" wide"', b'')
        """
        if self._has_plain_quotes or b'"' not in data:
            return b""
        unquoted = _QUOTED.sub(b"", data)
        if b'"' in unquoted:
            self._has_plain_quotes = True
            return b""
        quotes_all_texts = not _WORD.search(unquoted)
        is_grid = len({line.count(b"\t") for line in data.splitlines() if line}) == 1
        for field in _QUOTED.finditer(data):
            text = field[1]
            is_closed = field[2] is None
            # Stray quotes in different rows, as in a word count, can look like one field.
            spans_rows = is_grid and b"\t" in text and b"\n" in text
            if is_closed and not spans_rows and (quotes_all_texts or _NEEDS_QUOTES.search(text)):
                return field[0]
        return b""

    def false_escape(self, data: bytes) -> bytes:
        r"""Return a field whose backslash looks like an escape but probably isn't, or b"".

        The field may be from an earlier block. Programs that write escapes double each plain
        backslash, end lines with LF, and write \N for None.
        """
        if self._has_none or b"\\" not in data:
            return b""
        if _NONE.search(data):
            self._has_none = True
            return b""
        path = _PATH.search(data)
        if path or b"\r\n" in data or b"\\" in _ESCAPE.sub(b"", data):
            self._has_plain_backslashes = True
        if escape := path or _ESCAPE.search(data):
            self._escape = _field_at(data, escape.start())
        return self._escape if self._has_plain_backslashes else b""


def _field_at(data: bytes, position: int) -> bytes:
    start = max(data.rfind(end, 0, position) for end in (b"\t", b"\n")) + 1
    return re.split(rb"[\t\r\n]", data[start:], maxsplit=1)[0]
