"""The option formulas=escape, which prefixes ' to fields that a spreadsheet might execute.

The dangerous first characters are from OWASP, "CSV Injection". Numbers are not escaped, even
in strings, because numbers that were read from CSV without types are strings.
"""

import re
from typing import Any

from mapreduce.data import columnar
from mapreduce.data.columnar.tables import Column

_SIGN = r"[=+\-@\t\r]"
_NUMBER = r"[+-](?:(?:[0-9]+(?:[.,][0-9]*)?|\.[0-9]+)(?:[eE][+-]?[0-9]+)?|inf|Infinity)"


class FormulaPattern:
    """Escapes the fields that begin with `beginning`, unless all of the field matches `number`."""

    def __init__(self, beginning: str, number: str) -> None:
        self._beginning = beginning
        self._number = number
        self._has_sign = re.compile(beginning.replace("$", r"\Z")).match  # $ as in Arrow
        self._is_number = re.compile(number).fullmatch

    def escape(self, field: Any) -> Any:
        """Prefix ' to a field if its `str` could be a spreadsheet formula.

        >>> [PLAIN.escape(field) for field in ("=1+1", "-1+1", "-1.5", -2, None)]
        ["'=1+1", "'-1+1", '-1.5', -2, None]
        """
        text = field if isinstance(field, str) else str(field)
        return "'" + text if self._has_sign(text) and not self._is_number(text) else field

    def escape_column(self, column: Column) -> Column:
        """Apply `escape` to a whole column. Raises `NeedsRows` if it must be done row by row."""
        return columnar.printing.with_prefix(
            column, "'", where=f"^(?:{self._beginning})", unless=f"^(?:{self._number})$"
        )


PLAIN = FormulaPattern(_SIGN, _NUMBER)
WITH_BARE_QUOTES = FormulaPattern(f'"*{_SIGN}|"$', f'{_NUMBER}|"{_NUMBER}"')
"""The pattern for TSV, which writes quotes unchanged although a spreadsheet removes them.

A lone quote would pull the following tab and field into its cell.
"""
