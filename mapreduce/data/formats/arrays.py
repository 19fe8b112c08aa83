"""Converts arrays to text without losing data.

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
    """Return whether an array library is imported. If none is, no value can be an array."""
    return "numpy" in sys.modules or "pyarrow" in sys.modules or "polars" in sys.modules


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

    No NumPy option removes those breaks. Arrow arrays and Polars series are printed as lists,
    because their own `str` omits items. A value that can't contain an array is returned unchanged.
    """
    with contextlib.suppress(RecursionError):  # a list may contain itself
        value = with_lists(value)
    if isinstance(value, list | tuple | dict) or getattr(value, "ndim", 0) > 1:
        return _ROW_BREAK.sub(r"\1 ", str(value))
    return value


def with_lists(value: Any) -> Any:
    """Replace Arrow arrays and Polars series by lists, also inside built-in containers."""
    kind = type(value)
    if kind is list or kind is tuple:
        return kind(map(with_lists, value))
    if kind is dict:
        return {name: with_lists(part) for name, part in value.items()}
    if kind.__module__.startswith("pyarrow.") and hasattr(kind, "to_pylist"):
        return value.to_pylist()
    if kind.__module__.startswith("polars.") and hasattr(kind, "to_list"):
        return value.to_list()
    return value
