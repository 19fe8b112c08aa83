"""Random numbers for items. They follow from values, as an item's place depends on the plan."""

import hashlib
import pickle
import random
from typing import Any

from mapreduce.data.formats import tabular
from mapreduce.values.canonical import (
    canonical,
    compared_attributes,
    compared_fields,
    compares_fields,
)

REMEMBERED = 1 << 17
"""A task recognises the copies of so many items."""
_ATOMS = frozenset([type(None), float, str, bytes])


class Draws:
    """Numbers from 0 to 1. The first of equal items in a task gets that of its value; the others
    are drawn one by one, or a sample would have all copies of an item or none."""

    def __init__(self, seed: str, split: str) -> None:
        self._seeded = hashlib.blake2b(seed.encode(), digest_size=6)
        self._for_copy = random.Random(f"{seed} {split}").random
        self._seen: set[bytes] = set()

    def of_value(self, item: Any) -> float:
        """The number of all items that are equal to `item`."""
        return int.from_bytes(self._digest(item)) / (1 << 48)

    def of(self, item: Any) -> float:
        digest = self._digest(item)
        if digest in self._seen:
            return self._for_copy()
        if len(self._seen) == REMEMBERED:
            self._seen.clear()
        self._seen.add(digest)
        return int.from_bytes(digest) / (1 << 48)

    def _digest(self, item: Any) -> bytes:
        hashed = self._seeded.copy()
        hashed.update(_text(item).encode(errors="surrogatepass"))
        return hashed.digest()


def _text(value: Any, depth: int = 8) -> str:
    """Stands for a value in every process, unlike its pickle or its `repr`.

    >>> _text({"b": {2, 1}, "a": None})
    "['a':None,'b':[0x1,0x2]]"
    """
    value = canonical(value)
    if type(value) in (int, bool) or (type(value) is float and value.is_integer()):
        return hex(int(value))
    if type(value) in _ATOMS:
        return repr(value)
    if not depth:  # it may contain itself
        return ""
    if (fields := _compared_fields(value)) is not None:
        parts = sorted(f"{_text(name)}:{_text(one, depth - 1)}" for name, one in fields.items())
    elif isinstance(value, list | tuple):
        parts = [_text(one, depth - 1) for one in value]
    elif isinstance(value, set | frozenset):
        parts = sorted(_text(one, depth - 1) for one in value)
    elif tabular.is_array(value):
        array = tabular.as_array(value)
        if array.dtype.hasobject:
            return _text(array.tolist(), depth - 1)
        return hashlib.sha256(array.tobytes()).hexdigest()
    else:
        return _text(_state(value), depth - 1)
    return f"[{','.join(parts)}]"


def _compared_fields(value: Any) -> dict[str, Any] | None:
    """The fields that decide whether two records are equal. A named tuple equals a plain one."""
    if compares_fields(type(value)):
        return compared_fields(value)
    if hasattr(type(value), "__attrs_attrs__"):
        return compared_attributes(value)
    return None if isinstance(value, tuple) else tabular.fields_of(value)


def _state(value: Any) -> Any:
    """What a pickle would store of an object."""
    if callable(value) and hasattr(value, "__qualname__"):
        return value.__qualname__
    try:
        reduced = value.__reduce_ex__(4)
    except (TypeError, pickle.PicklingError):
        return None
    if isinstance(reduced, str):
        return reduced
    return [*reduced[1:3], *(list(rest or ()) for rest in reduced[3:5])]
