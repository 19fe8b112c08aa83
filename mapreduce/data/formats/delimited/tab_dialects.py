"""Recognizes a tab-separated file that quotes its fields.

    the value       databases and "tsv"       pandas and spreadsheets
    5" wide         5" wide                   "5"" wide"

A file does not say which kind it is. The *signs* of quoting are a field that a writer had to quote,
a quoted header, or quotes around all words. A *stray* quote, which encloses no field, refutes them.
"""

import re

from mapreduce.data.formats.contract import shown

_SHOWN_BYTES = 200

_QUOTED = re.compile(rb'"(?<![^\t\n]")((?:[^"]++|"")*+)(?:"(?=\t|\r*\n|\Z)|(\Z))')
"""Matches a quoted field. The second group is set if the data ends inside the field."""
_QUOTED_IN_LINE = re.compile(rb'"(?<![^\t\n]")(?:[^"\n]++|"")*+"(?=\t|\r*\n|\Z)')
_QUOTED_HEADER = re.compile(rb'(?:"[^\t\n]*"\t)*+"[^\t\n]*"\r*(?:\n|\Z)')
_NEEDS_QUOTES = re.compile(rb'["\t\r\n,]|\A\Z')
"""Matches field content that a writer would quote. Spreadsheets quote commas even in TSV."""
_NOT_LETTERS = bytes(code for code in range(128) if not chr(code).isalpha()) + b"Ee"
"""The bytes that are no sign of a word. E can occur in numbers."""
_CONSTANT = re.compile(rb"(?<![^\t\n])(?:NA|NaN|-?Inf|TRUE|FALSE)(?![^\t\r\n])")
"""Matches a field that R leaves bare although it quotes all words."""


class Evidence:
    """What the lines of a file show about its quotes."""

    def __init__(self, *, has_header: bool) -> None:
        self.has_stray_quote = False
        self.may_be_literal = False
        """Set by a caller that has its own reason to doubt the signs."""
        self.predates_version_6 = False
        self.open_field = b""
        """The abridged beginning of a quoted field that continues in the next block."""
        self._has_header = has_header
        self._has_quoted_header = False
        self._has_bare_word = False
        self._tab_counts: set[int] = set()
        self._examples: dict[str, bytes] = {}
        """The first quoted field of each kind: "rows" contains a newline and a tab, "lines" only a
        newline, "needed" matches `_NEEDS_QUOTES`, and "word" is any other field."""

    def add(self, data: bytes) -> None:
        """Inspect the next lines."""
        continued = self.open_field + data
        self.open_field = b""
        if not self._tab_counts:
            self._has_quoted_header = self._has_header and bool(_QUOTED_HEADER.match(data))
        if len(self._tab_counts) < (2 if b'"' in continued else 1):
            self._tab_counts.update(line.count(b"\t") for line in data.splitlines() if line)
        rest = _QUOTED_IN_LINE.sub(b"", continued)
        if not self._has_bare_word and rest.translate(None, _NOT_LETTERS):
            bare = rest if self.predates_version_6 else _CONSTANT.sub(b"", rest)
            self._has_bare_word = bool(bare.translate(None, _NOT_LETTERS))
        if b'"' not in rest and ("needed" in self._examples or len(rest) == len(continued)):
            return
        self.has_stray_quote |= b'"' in _QUOTED.sub(b"", continued)
        for field in _QUOTED.finditer(continued):
            text = field[1]
            if field[2] is not None:
                beginning = text[:_SHOWN_BYTES].rstrip(b'"\n')
                self.open_field = b'"' + beginning + b"\t" * (b"\t" in text) + b"\n"
            elif b"\n" in text:
                self._examples.setdefault("rows" if b"\t" in text else "lines", field[0])
            else:
                kind = "needed" if _NEEDS_QUOTES.search(text) else "word"
                self._examples.setdefault(kind, field[0])

    @property
    def sign(self) -> str:
        """The reason to take the lines so far for quoted, or ""."""
        if self._has_quoted_header:
            return "the names in its header are in quotes"
        kinds = ["needed", "lines"]
        # Stray quotes in different rows of a grid, as in a word count, can look like one field.
        if len(self._tab_counts) > 1:
            kinds.append("rows")
        if not self._has_bare_word:
            kinds.append("word")
        field = next(filter(None, map(self._examples.get, kinds)), b"")
        text = shown(field.decode(errors="replace"))
        return f"the field {text} is in quotes" if field and not self.has_stray_quote else ""

    @property
    def is_doubtful(self) -> bool:
        """True if a quote is stray, or if the lines of a quoted field may be rows."""
        is_grid = len(self._tab_counts) == 1
        may_be_rows = "rows" in self._examples or (is_grid and "lines" in self._examples)
        return self.has_stray_quote or may_be_rows or self.may_be_literal
