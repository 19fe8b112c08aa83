"""Detects the header row and the delimiter of a CSV file from its first rows.

    Sales in March;;            a title: rows with at most one filled cell
    ;;                          a gap
    name;city;price, EUR        the header
    Ann;Oslo;3,5

The first row is the header and the comma is the delimiter, unless the rows show otherwise. Where
they allow two readings, nothing is guessed: callers refuse the file.

The first 60 lines of a file are inspected, up to 64 KiB. A title consists of up to 20 rows, each
with at most one non-empty cell.

A `_SUCCESS` file tells the reader that a folder is another job's output. The reader then skips the
search for a title and the check for quotes in TSV files, and accepts fields of any length.
"""

import re
import statistics
from collections.abc import Iterable, Sequence
from typing import NamedTuple

Row = list[str]

TITLE_ROWS = 20
"""The maximum number of title rows above a header."""
_ROWS_WITHOUT_GAP = 2
"""The maximum number of title rows if no blank row follows them: a heading and a subtitle."""
_MIN_FIT = 0.5
"""The fraction of rows that must match the header's width for a delimiter to be accepted."""
_MIN_TITLED_FIT = 0.8
"""The stricter fraction if the first line lacks the delimiter, and so may name a lone column."""
_EXPONENT = r"(?:[eE][+-]\d+)"
_NUMBER = re.compile(rf"\W*\d[\d\W]*{_EXPONENT}?")
"""Matches a cell with digits and no word: a number, amount, date or time."""
_PERIOD = re.compile(r"(19|20)\d\d([-/.]\d\d?){0,2}")
"""Matches years and dates, which are common column names although they look like numbers."""


class Header(NamedTuple):
    """The index of the header row. If not `is_certain`, row 0 could be the header instead."""

    row: int = 0
    is_certain: bool = True


def find_header(rows: Sequence[Row]) -> Header:
    """Find the header among the first rows of a file. A blank line is an empty row.

    >>> find_header([["Sales", ""], [], ["name", "city"], ["Ann", "Oslo"]])
    Header(row=2, is_certain=True)
    >>> find_header([["Sales", ""], ["name", "city"], ["Ann", "Oslo"]])
    Header(row=1, is_certain=False)
    >>> find_header([["", "city"], ["Ann", "Oslo"]])
    Header(row=0, is_certain=True)
    """
    at = _first_full_row(rows)
    if not at or _width(rows[0]) >= _width(rows[at]):
        return Header()
    above = rows[:at]
    names = rows[at]
    below = [row for row in rows[at + 1 :] if _filled(row)]
    # Most rows have one cell, so this is a single column with occasional notes beside it.
    if 2 * sum(_filled(row) > 1 for row in below) < len(below):
        return Header()
    may_be_names = not any(_is_number(name) and not _PERIOD.fullmatch(name) for name in names)
    if not any(map(_filled, above)):
        return Header(at) if may_be_names else Header()
    has_gap = not _filled(above[-1])
    names_numbers = _names_numbers(names, below)
    if any(_filled(row) > 1 for row in above):  # the rows above are notes or another table
        return Header(at, False) if may_be_names and (has_gap or names_numbers) else Header()
    if has_gap:
        return Header(at, may_be_names and (bool(below) or len(names) > 2))
    # A first row with empty cells may also be a header that lacks names, as in "name,,".
    if names_numbers and len(rows[0]) == 1 and at <= _ROWS_WITHOUT_GAP:
        return Header(at)
    return Header(at, False) if may_be_names else Header()


def row_below_title(rows: Sequence[Row]) -> int:
    """Return the index of a row that may be the header instead of row 0, or else 0.

    This finds the titles that are as wide as their table, which `find_header` takes for a header.

    >>> row_below_title([["Sales", "", "5 March"], ["id", "town", "price"], ["1", "Oslo", "9"]])
    1
    >>> row_below_title([["Members"], [], ["email"], ["ann"], ["bo"]])
    2
    """
    filled = [at for at, row in enumerate(rows) if _filled(row)]
    if len(filled) < 3 or filled[0]:
        return 0
    at = filled[1]
    names = rows[at]
    # A gap shows nothing in a file that has others, because its rows may be spaced out.
    has_gap = at > 1 and filled[-1] - at == len(filled) - 2 and not any(map(_is_number, names))
    if len(names) == 1:
        return at if has_gap and len(rows[0]) == 1 else 0
    if _filled(rows[0][1:]) == len(names) - 1:  # pandas and R leave the first name empty
        return 0
    is_named = has_gap or _names_numbers(names, [rows[below] for below in filled[2:]])
    return at if is_named and _filled(rows[0]) < _filled(names) else 0


def is_data(first: Row, below: Sequence[Row]) -> bool:
    """Return whether a file's first row has a number above every column of numbers.

    Periods, and the numbers 0, 1, 2 that pandas writes, are taken for names.

    >>> [is_data(first, [["18", "Rome", "3"]]) for first in (["17", "a", "9.5"], ["0", "1", "2"])]
    [True, False]
    """
    columns = [(cell, column) for cell, column in zip(first, zip(*below)) if _are_numbers(column)]
    numbers = [cell for cell, _ in columns]
    is_numbering = _counts_from_zero(first) or (len(numbers) > 1 and _counts_from_zero(numbers))
    if is_numbering or all(map(_PERIOD.fullmatch, numbers)):
        return False
    return all(_is_number(cell) and _signs([cell]) <= _signs(column) for cell, column in columns)


def has_trailing_delimiter(table: Sequence[Row]) -> bool:
    """Return whether each row below the header has one more field than it, which is empty."""
    shapes = {(len(row), row[-1].strip()) for row in table[1:] if len(row) > 1 or _filled(row)}
    return bool(table) and shapes == {(len(table[0]) + 1, "")}


def _signs(cells: Iterable[str]) -> set[str]:
    """Return the characters by which a name such as 18-24 or 65+ differs from a number."""
    bare = (re.sub(_EXPONENT, "", cell.strip().lstrip("-")) for cell in cells)
    return set("".join(bare)) - set("0123456789.,")


def _counts_from_zero(cells: Row) -> bool:
    return all(cell == str(at) for at, cell in enumerate(cells))


def _first_full_row(rows: Sequence[Row]) -> int:
    """Return the index of the first multi-cell row as wide as the last rows, or else 0."""
    widths = {at: _width(row) for at, row in enumerate(rows) if _filled(row) > 1}
    usual = statistics.median_high(list(widths.values())[-3:] or [0])
    return next((at for at, width in widths.items() if width >= usual and at <= TITLE_ROWS), 0)


def _names_numbers(names: Row, below: Sequence[Row]) -> bool:
    """Return whether `names` are all words, and some column below them is all numbers."""
    if not all(name.strip() for name in names) or any(map(_is_number, names)):
        return False
    return any(map(_are_numbers, zip(*below)))


def _are_numbers(column: Iterable[str]) -> bool:
    cells = [cell for cell in column if cell.strip()]
    return bool(cells) and all(map(_is_number, cells))


def _is_number(cell: str) -> bool:
    return _NUMBER.fullmatch(cell) is not None


def _filled(row: Row) -> int:
    return len(row) - list(map(str.strip, row)).count("")


def _width(row: Row) -> int:
    """Count a row's fields, ignoring trailing blank ones."""
    return next((at for at in range(len(row), 0, -1) if row[at - 1].strip()), 0)


# Delimiters --------------------------------------------------------------------------------------


class Reading(NamedTuple):
    """The first rows of a file, parsed with one candidate delimiter."""

    delimiter: str
    rows: Sequence[Row]
    header: Header
    needs_rows: bool = False
    """Whether a header below a title and a gap needs data rows, as before plan version 6."""

    @property
    def names(self) -> Row:
        return self.rows[self.header.row]

    @property
    def fit(self) -> float:
        """The fraction of data rows that have as many fields as the header."""
        if has_trailing_delimiter(self.rows[self.header.row :]):
            return 1
        below = [row for row in self.rows[self.header.row + 1 :] if len(row) > 1 or _filled(row)]
        return statistics.fmean([len(row) == len(self.names) for row in below] or [1])

    @property
    def is_at_top(self) -> bool:
        """True if the header is the first row, or directly follows a blank row."""
        return self.header.row == 0 or not _filled(self.rows[self.header.row - 1])

    @property
    def is_table(self) -> bool:
        """False if the file is more likely one column whose values contain the delimiter."""
        if len(self.names) < 2:
            return False
        if len(self.rows[0]) != 1:
            return self.fit >= _MIN_FIT
        has_title = self.header.is_certain or self.is_at_top
        has_rows = self.header.row + 1 < len(self.rows)
        may_be_empty = self.is_at_top and not self.needs_rows
        return has_title and (has_rows or may_be_empty) and self.fit >= _MIN_TITLED_FIT

    @property
    def rank(self) -> tuple[bool, bool, bool, float]:
        """A sort key that is higher for a more plausible delimiter."""
        cuts_quotes = any('"' in name for name in self.names)
        return self.fit == 1, not cuts_quotes, self.is_at_top, self.fit

    @property
    def is_punctuation(self) -> bool:
        """True if a space follows each delimiter in the header, as in "price, EUR"."""
        return all(name.startswith(" ") for name in self.names[1:])

    def beats(self, other: "Reading") -> bool:
        """Return whether this delimiter is clearly better than another of equal `rank`."""
        more_names = len(self.names) - len(other.names)
        if self.is_punctuation != other.is_punctuation:
            return other.is_punctuation and (more_names >= 0 or self.delimiter == ",")
        # Pipes often separate the items of a list in one field.
        return self.delimiter == "," and more_names >= (0 if other.delimiter == "|" else 1)


def best_delimiters(readings: Iterable[Reading]) -> list[str]:
    """Return the most plausible delimiters: none for one column, several for a tie."""
    tables = [reading for reading in readings if reading.is_table]
    top = max((table.rank for table in tables), default=None)
    best = [table for table in tables if table.rank == top]
    winners = [r for r in best if all(r is other or r.beats(other) for other in best)]
    return [table.delimiter for table in winners or best]
