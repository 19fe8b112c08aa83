"""The option formulas=escape, which prefixes ' to fields that a spreadsheet might execute.

The dangerous first characters are from OWASP, "CSV Injection". Numbers are not escaped, even
in strings, because numbers that were read from CSV without types are strings.
"""

import re
from typing import Any

from mapreduce.data import columnar
from mapreduce.data.columnar.tables import Column

_SIGNS = ("=", "+", "-", "@", "\t", "\r")
_NUMBER = r"[+-](?:(?:[0-9]+(?:[.,][0-9]*)?|\.[0-9]+)(?:[eE][+-]?[0-9]+)?|inf|Infinity)"
_is_number = re.compile(_NUMBER).fullmatch


def escape(field: Any) -> Any:
    """Prefix ' to a field if its `str` could be a spreadsheet formula.

    >>> [escape(field) for field in ("=1+1", "-1+1", "-1.5", -2, None)]
    ["'=1+1", "'-1+1", '-1.5', -2, None]
    """
    text = field if isinstance(field, str) else str(field)
    return "'" + text if text.startswith(_SIGNS) and not _is_number(text) else field


def escape_column(column: Column) -> Column:
    """Apply `escape` to a whole column. Raises `NeedsRows` if it must be done row by row."""
    has_sign = f"^[{re.escape(''.join(_SIGNS))}]"
    return columnar.printing.with_prefix(column, "'", where=has_sign, unless=f"^{_NUMBER}$")
