"""Converts arrays to text without losing data.

By default, `str` replaces all but six items of a long array by "...", rounds to eight digits,
and breaks lines. This module avoids importing NumPy, which loads slowly.
"""

import contextlib
import re
import sys
from collections.abc import Iterator
from typing import Any

from mapreduce.data.formats.tabular import is_polars_series, is_table, polars_values, rows_of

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

    No NumPy option removes those breaks. Arrow and Polars objects pass through `with_lists` first.
    A value that can't contain an array is returned unchanged.
    """
    with contextlib.suppress(RecursionError):  # a list may contain itself
        value = with_lists(value)
    if isinstance(value, list | tuple | dict) or getattr(value, "ndim", 0) > 1:
        return _ROW_BREAK.sub(r"\1 ", str(value))
    return value


def may_be_abbreviated(text: bytes) -> bool:
    """Return whether text may contain the printed form of an Arrow table or a Polars object."""
    return b"pyarrow." in text or b"shape: (" in text


def as_field(value: Any) -> Any:
    """Apply `with_lists` to a CSV or TSV field, unless it is an Arrow array that prints in full."""
    return value if _is_arrow(value) and not _is_abbreviated(value) else with_lists(value)


def with_lists(value: Any) -> Any:
    """Replace Arrow arrays and Polars series by lists, also inside built-in containers.

    An Arrow table or a Polars data frame becomes a list of rows if its `str` would omit values.
    """
    kind = type(value)
    if kind is list or kind is tuple:
        return kind(map(with_lists, value))
    if kind is dict:
        return {name: with_lists(part) for name, part in value.items()}
    if not kind.__module__.startswith(("pyarrow.", "polars.")):
        return value
    if is_table(value):
        return list(rows_of(value)) if _is_abbreviated(value) else value
    if is_polars_series(value):
        return polars_values(value)
    return value.to_pylist() if _is_arrow(value) else value


def _is_arrow(value: Any) -> bool:
    return hasattr(type(value), "to_pylist")


def _is_abbreviated(value: Any) -> bool:
    text = str(value)
    return "..." in text or "…" in text
