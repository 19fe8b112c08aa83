"""Converts the values of rows to types that database drivers know."""

import re
import sys
from typing import Any

import msgspec

from mapreduce.data.formats import tabular
from mapreduce.errors import JobError

_STRING_OR_NON_FINITE = re.compile(r'("(?:[^"\\]|\\.)*+")|-?(?:s?NaN\d*|Infinity)')


def built_in(value: Any) -> Any:
    """Convert enums, records, Arrow scalars and NumPy and pandas values to built-in types.

    Drivers mishandle some of these silently. For example, sqlite3 stores a NumPy integer as bytes.
    """
    pyarrow = sys.modules.get("pyarrow")
    if pyarrow is not None and isinstance(value, pyarrow.Scalar):
        value = value.as_py()
    value = tabular.plain(value)
    if not tabular.is_array(value):
        return value
    if value.dtype.kind in "mM" and value.dtype.name.endswith("[ns]"):
        # `tolist` would return nanoseconds as integers.
        value = value.astype(f"{value.dtype.kind}8[us]")
    return value.tolist()


def _encodable(value: Any) -> Any:
    if hasattr(value, "to_pydatetime") and not tabular.is_missing(value):
        return value.to_pydatetime()
    converted = built_in(value)
    if type(converted) is type(value):
        raise JobError(f"JSON can't contain a {type(value).__name__}: convert it with `map`")
    return converted


_encoder = msgspec.json.Encoder(enc_hook=_encodable, decimal_format="number")


def json_of(value: Any) -> str | None:
    """Return a value's JSON text, or None for None, which stands for SQL's NULL."""
    if value is None:
        return None
    text = _encoder.encode(value).decode()
    if "NaN" in text or "Infinity" in text:  # msgspec writes null for floats, but not for decimals
        return _STRING_OR_NON_FINITE.sub(lambda match: match[1] or "null", text)
    return text
