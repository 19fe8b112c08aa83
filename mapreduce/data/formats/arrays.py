"""numpy's arrays as text. By default `str` replaces all but six items of a long array by "...",
rounds to eight digits, and breaks lines. This module does not import numpy, which takes long."""

import contextlib
import re
import sys
from collections.abc import Iterator
from typing import Any

_ROW_BREAK = re.compile(r"(\],?)\n+ +(?=\[)")


def may_exist() -> bool:
    """False if no value in this process can be an array."""
    return "numpy" in sys.modules


@contextlib.contextmanager
def in_full() -> Iterator[None]:
    """A block in which arrays have all their items and digits, also inside lists and dicts, and
    the series and frames of pandas all their items."""
    with contextlib.ExitStack() as stack:
        if options := getattr(sys.modules.get("numpy"), "printoptions", None):
            stack.enter_context(
                options(threshold=sys.maxsize, linewidth=sys.maxsize, floatmode="unique")
            )
        # pandas has DataFrame only once its options exist; another thread may be importing it.
        if (pandas := sys.modules.get("pandas")) and hasattr(pandas, "DataFrame"):
            for limit in ("max_rows", "max_columns", "max_seq_items", "max_colwidth"):
                stack.enter_context(pandas.option_context(f"display.{limit}", None))
        yield


def in_one_line(value: Any) -> Any:
    """The text of a value without the line breaks between the rows of matrices, which no option of
    numpy removes. Values that can't contain an array are returned unchanged."""
    if isinstance(value, list | tuple | dict) or getattr(value, "ndim", 0) > 1:
        return _ROW_BREAK.sub(r"\1 ", str(value))
    return value
