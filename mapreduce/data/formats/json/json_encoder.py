"""A JSON encoder that also accepts NumPy values and subclasses of built-in types."""

from datetime import date, time, timedelta
from typing import Any

import msgspec

from mapreduce.data.formats.contract import shown

_MISSING_TYPES = frozenset(["NAType", "NaTType", "MaskedConstant"])
"""The class names of `pandas.NA`, `pandas.NaT` and `numpy.ma.masked`.

Calling `tabular.is_missing` for each item of an array would be too slow.
"""


def _plain(value: Any) -> Any:
    """Convert a NumPy value or a built-in type's subclass to a type that msgspec supports.

    NumPy values are recognized by their `dtype`, to avoid importing NumPy.
    """
    kind = getattr(getattr(value, "dtype", None), "kind", "")
    if kind and getattr(value, "ndim", 0):
        return list(value)
    if type(value).__name__ in _MISSING_TYPES:
        return None
    if kind == "f":
        return float(str(value))  # 0.1 for float32(0.1), as other formats write it
    if kind == "M":
        return str(value) if value == value else None  # NaT, which does not equal itself
    if kind and kind in "biuSU":
        return value.item()
    if isinstance(value, date | time | timedelta) and hasattr(value, "isoformat"):
        return value.isoformat()  # for subclasses such as pandas.Timestamp
    for plain in (str, int, float):
        if isinstance(value, plain) and type(value) is not bool:
            return plain(value)
    if type(value) in (bool, type(None), tuple):
        raise TypeError(f"a dict has the key {shown(value)}, but JSON keys are strings or numbers")
    raise TypeError(f"there is no JSON for objects of type {type(value).__name__}")


ENCODER = msgspec.json.Encoder(enc_hook=_plain)
"""Encodes any value that JSON can represent."""
