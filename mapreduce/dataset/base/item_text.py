"""Describes an item by a string that is the same in every process, unlike its `repr` or pickle.

`split`, `sample` and `shuffle` hash this string. It must not change between releases, because
users rely on a seed to select the same items. So a few equal values, such as the decimals 1.5 and
1.50, have different strings: normalizing them would move items between the parts of existing
splits, even in a column where all decimals have the same scale.
"""

import hashlib
import sys
from datetime import datetime, time, tzinfo
from decimal import Decimal
from typing import Any

from mapreduce.data.formats import tabular
from mapreduce.values.canonical import (
    CANONICAL,
    ExactTime,
    canonical,
    compared_attributes,
    compared_fields,
    compares_fields,
)

SHALLOW_LEVELS = 8
DEEP_LEVELS = 100
"""How far nested values are followed. An object that is not a record takes three levels."""
_ATOMS = frozenset([type(None), float, str, bytes])
_BUILTIN_SCALARS = CANONICAL | {complex, bytearray, range, Decimal, datetime, time, ExactTime}
_COLLECTIONS = (list, tuple, set, frozenset, dict)


class ItemText:
    """Describes items by their outer levels, or in depth if that would miss an object's data.

    >>> ItemText().of({"b": {2, 1}, "a": None})
    "['a':None,'b':[0x1,0x2]]"
    """

    def __init__(self) -> None:
        self._has_missed_data = False

    def of(self, item: Any) -> str:
        """Return the string for an item."""
        self._has_missed_data = False
        text = self._text(item, SHALLOW_LEVELS)
        if self._has_missed_data and not _is_builtin(item):
            return _DeepText()._text(item, DEEP_LEVELS)
        return text

    def _text(self, value: Any, levels: int) -> str:
        if type(value) not in CANONICAL:
            value = canonical(value)
        if type(value) in (int, bool) or (type(value) is float and value.is_integer()):
            return hex(int(value))
        if type(value) in _ATOMS:
            return repr(value)
        if levels:
            return self._of_parts(value, levels - 1)
        is_empty = type(value) in _COLLECTIONS and not value
        self._has_missed_data |= not (is_empty or isinstance(value, type | tzinfo))
        return ""

    def _of_parts(self, value: Any, levels: int) -> str:
        text = self._text
        if (fields := _compared_fields(value)) is not None:
            parts = sorted(
                f"{text(k, SHALLOW_LEVELS)}:{text(v, levels)}" for k, v in fields.items()
            )
        elif isinstance(value, list | tuple):
            parts = [text(part, levels) for part in value]
        elif isinstance(value, set | frozenset):
            parts = sorted(text(part, levels) for part in value)
        elif tabular.is_array(value):
            array = tabular.as_array(value)
            if array.dtype.hasobject:
                return text(array.tolist(), levels)
            return hashlib.sha256(array.tobytes()).hexdigest()
        elif isinstance(value, tzinfo):
            # A zone's offset is always too deep, but times differ enough without it.
            return ItemText()._text(_state(value), levels)
        else:
            return text(_state(value), levels)
        return f"[{','.join(parts)}]"


class _DeepText(ItemText):
    """Describes one item in depth, in limited time even if its parts are shared or cyclic."""

    def __init__(self) -> None:
        super().__init__()
        self._digests: dict[tuple[int, int], tuple[str, Any]] = {}
        """Digests by `id` and level. Each value is kept alive, so that its `id` is not reused."""

    def _of_parts(self, value: Any, levels: int) -> str:
        key = id(value), levels
        if key not in self._digests:
            self._digests[key] = "", value  # for a cycle through dict keys, where levels restart
            text = super()._of_parts(_table_content(value), levels)
            digest = hashlib.sha256(text.encode(errors="surrogatepass")).hexdigest()
            self._digests[key] = digest, value
        return self._digests[key][0]


def _table_content(value: Any) -> Any:
    """Return the labels and values of a table or column, and any other value unchanged.

    The pickled state of a table depends on its layout in memory, which differs among equal tables.
    """
    if pandas := sys.modules.get("pandas"):
        if isinstance(value, pandas.DataFrame):
            return [value.index, *((name, column.tolist()) for name, column in value.items())]
        if isinstance(value, pandas.Series):
            return [value.index, value.tolist()]
        if isinstance(value, pandas.Index | pandas.api.extensions.ExtensionArray):
            return value.tolist()
    return value.to_pylist() if hasattr(type(value), "to_pylist") else value


def _is_builtin(item: Any) -> bool:
    """Return whether an item consists only of Python's scalars and collections."""
    pending = [item]
    seen = set()
    while pending:
        value = pending.pop()
        if not isinstance(value, _COLLECTIONS):
            if type(canonical(value)) not in _BUILTIN_SCALARS:
                return False
        elif id(value) not in seen:
            seen.add(id(value))
            pending += [*value, *value.values()] if isinstance(value, dict) else value
    return True


def _compared_fields(value: Any) -> dict[str, Any] | None:
    """Return the fields that decide a record's equality, or None if it is not a record.

    A named tuple is not treated as a record, because it equals a plain tuple.
    """
    if compares_fields(type(value)):
        return compared_fields(value)
    if hasattr(type(value), "__attrs_attrs__"):
        return compared_attributes(value)
    return None if isinstance(value, tuple) else tabular.fields_of(value)


def _state(value: Any) -> Any:
    """Return the state that pickling would store for an object."""
    if callable(value) and hasattr(value, "__qualname__"):
        return value.__qualname__
    try:
        reduced = value.__reduce_ex__(4)
    except Exception:  # objects refuse to be pickled with all kinds of errors
        return None
    if isinstance(reduced, str):
        return reduced
    return [*reduced[1:3], *(list(rest or ()) for rest in reduced[3:5])]
