"""The option formulas=escape: a ' before each text that a spreadsheet might run as a formula.

Source of the signs: OWASP, "CSV Injection". Numbers stay, also in texts, because all fields of CSV
are texts until they get types.
"""

import re
from typing import Any

from mapreduce.data import columnar
from mapreduce.data.columnar.tables import Column

_SIGNS = ("=", "+", "-", "@", "\t", "\r")
_NUMBER = r"[+-](?:(?:[0-9]+(?:[.,][0-9]*)?|\.[0-9]+)(?:[eE][+-]?[0-9]+)?|inf|Infinity)"
_is_number = re.compile(_NUMBER).fullmatch


def escape(field: Any) -> Any:
    """An object counts as its `str`, which is what the file gets.

    >>> [escape(field) for field in ("=1+1", "-1+1", "-1.5", -2, None)]
    ["'=1+1", "'-1+1", '-1.5', -2, None]
    """
    text = field if isinstance(field, str) else str(field)
    return "'" + text if text.startswith(_SIGNS) and not _is_number(text) else field


def escape_column(column: Column) -> Column:
    """A column that is printed as the `escape` of each value. Raises `NeedsRows`."""
    has_sign = f"^[{re.escape(''.join(_SIGNS))}]"
    return columnar.printing.with_prefix(column, "'", where=has_sign, unless=f"^{_NUMBER}$")
