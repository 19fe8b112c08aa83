"""Converts the values of rows to types that database drivers know."""

from typing import Any

import msgspec

from mapreduce.data.formats import tabular
from mapreduce.errors import JobError


def built_in(value: Any) -> Any:
    """Convert enums, records and the values of NumPy and pandas to Python's own types.

    Drivers mishandle some of these silently. For example, sqlite3 stores a NumPy integer as bytes.
    """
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
    return None if value is None else _encoder.encode(value).decode()
