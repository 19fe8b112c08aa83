"""Reproducible random numbers for the items of `sample`, `shuffle` and `split`.

Each number is a hash of the item's value, because an item's position depends on the plan.
"""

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
"""How many item hashes a task remembers in order to recognise duplicates."""
_ATOMS = frozenset([type(None), float, str, bytes])


class Draws:
    """Assigns each item a random number from 0 to 1.

    An item's first occurrence in a task gets a hash of its value. Duplicates get independent
    numbers, because a sample would otherwise contain either all copies of an item or none.
    """

    def __init__(self, seed: str, split: str) -> None:
        self._seeded = hashlib.blake2b(seed.encode(), digest_size=6)
        self._for_copy = random.Random(f"{seed} {split}").random
        self._seen: set[bytes] = set()

    def of_value(self, item: Any) -> float:
        """Return a number that depends only on the item's value, even for duplicates."""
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
    """Return a string for a value that is the same in every process, unlike its `repr`.

    >>> _text({"b": {2, 1}, "a": None})
    "['a':None,'b':[0x1,0x2]]"
    """
    value = canonical(value)
    if type(value) in (int, bool) or (type(value) is float and value.is_integer()):
        return hex(int(value))
    if type(value) in _ATOMS:
        return repr(value)
    if not depth:  # limit the recursion, because a value may contain itself
        return ""
    if (fields := _compared_fields(value)) is not None:
        parts = sorted(f"{_text(name)}:{_text(v, depth - 1)}" for name, v in fields.items())
    elif isinstance(value, list | tuple):
        parts = [_text(v, depth - 1) for v in value]
    elif isinstance(value, set | frozenset):
        parts = sorted(_text(v, depth - 1) for v in value)
    elif tabular.is_array(value):
        array = tabular.as_array(value)
        if array.dtype.hasobject:
            return _text(array.tolist(), depth - 1)
        return hashlib.sha256(array.tobytes()).hexdigest()
    else:
        return _text(_state(value), depth - 1)
    return f"[{','.join(parts)}]"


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
    except (TypeError, pickle.PicklingError):
        return None
    if isinstance(reduced, str):
        return reduced
    return [*reduced[1:3], *(list(rest or ()) for rest in reduced[3:5])]
