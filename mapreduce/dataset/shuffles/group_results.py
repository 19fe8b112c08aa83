"""Checks and normalizes the values that the function of `map_groups(by=)` returns."""

import sys
from collections.abc import Mapping
from typing import Any

from mapreduce.data.formats import tabular
from mapreduce.data.formats.contract import shown
from mapreduce.dataset.base.batch_formats import group_frames
from mapreduce.errors import JobError

ITEMS = "items"
TABLE = "table"


def checked(result: Any) -> Any:
    """Normalize a group's result to None, an iterable of items, a table or a dict of columns.

    A DataFrame is copied, because it is buffered while the function runs on later groups.

    >>> checked({"shop": "a", "sold": 3}), checked({"sold": [1, 2]})
    ([{'shop': 'a', 'sold': 3}], {'sold': [1, 2]})
    """
    if tabular.is_pandas(result):
        return tabular.flat_frame(result).copy()
    if isinstance(result, Mapping):
        return _of_dict(dict(result))
    if result is None or tabular.is_table(result):
        return result
    is_series = _is_a(result, "pandas", "Series")
    if is_series or _is_scalar(result) or tabular.fields_of(result) is not None:
        raise JobError(
            f"map_groups got a {type(result).__name__} from its function: return a dict for one "
            "row, a table or a list for several, or None"
            + ("; to_frame().T makes one row of a Series, and reset_index() several" * is_series)
        )
    return result


def kind_of(result: Any) -> object:
    """Classify a result as `ITEMS` or `TABLE`, or a DataFrame by what it can be joined with.

    DataFrames of equal kind can be concatenated.
    """
    if tabular.is_pandas(result):
        return group_frames().kind_of(result)
    return TABLE if isinstance(result, dict) or tabular.is_table(result) else ITEMS


def _of_dict(result: dict[str, Any]) -> Any:
    scalars = [name for name, value in result.items() if _is_scalar(value)]
    if not scalars:
        return result or None
    if len(scalars) < len(result):
        raise JobError(
            f"the result {shown(result)} mixes whole columns with a single value for "
            f"{scalars[0]!r}: for one row return [row], and for several rows return a DataFrame, "
            "which repeats the value"
        )
    return [{name: _as_python(value) for name, value in result.items()}]


def _is_scalar(value: Any) -> bool:
    return isinstance(value, str | bytes) or not hasattr(value, "__iter__")


def _as_python(value: Any) -> Any:
    """Convert a numpy or Arrow scalar, such as a column's sum, to a plain Python value."""
    if _is_a(value, "pyarrow", "Scalar"):
        return value.as_py()
    if _is_a(value, "numpy", "generic"):
        return value if value.dtype.kind in "mM" else value.item()  # `item` may turn times to ints
    return None if tabular.is_missing(value) else value


def _is_a(value: object, library: str, name: str) -> bool:
    """Return whether `value` is an instance of `library.name`, without importing the library."""
    return isinstance(value, getattr(sys.modules.get(library), name, ()))
