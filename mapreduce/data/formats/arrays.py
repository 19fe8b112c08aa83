"""Converts NumPy arrays to text without losing data.

By default, `str` replaces all but six items of a long array by "...", rounds to eight digits,
and breaks lines. This module avoids importing NumPy, which loads slowly.
"""

import contextlib
import re
import sys
from collections.abc import Iterator
from typing import Any

_ROW_BREAK = re.compile(r"(\],?)\n+ +(?=\[)")


def may_exist() -> bool:
    """Return whether NumPy is imported. If it is not, no value can be an array."""
    return "numpy" in sys.modules


@contextlib.contextmanager
def in_full() -> Iterator[None]:
    """Make `str` print NumPy and pandas objects without abbreviation inside this block.

    Arrays keep all items and digits, even inside lists and dicts. Series and data frames keep
    all items.
    """
    with contextlib.ExitStack() as stack:
        if options := getattr(sys.modules.get("numpy"), "printoptions", None):
            stack.enter_context(
                options(threshold=sys.maxsize, linewidth=sys.maxsize, floatmode="unique")
            )
        # Another thread may still be importing pandas. Once DataFrame is defined, the options
        # exist too.
        if (pandas := sys.modules.get("pandas")) and hasattr(pandas, "DataFrame"):
            for limit in ("max_rows", "max_columns", "max_seq_items", "max_colwidth"):
                stack.enter_context(pandas.option_context(f"display.{limit}", None))
        yield


def in_one_line(value: Any) -> Any:
    """Return `str(value)` without the line breaks between the rows of matrices.

    No NumPy option removes those breaks. A value that can't contain a matrix is returned
    unchanged.
    """
    if isinstance(value, list | tuple | dict) or getattr(value, "ndim", 0) > 1:
        return _ROW_BREAK.sub(r"\1 ", str(value))
    return value
