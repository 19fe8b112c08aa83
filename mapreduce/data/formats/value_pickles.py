"""Pickles whose bytes depend on values alone.

pickle writes an object that occurs twice only once, so its bytes show which equal texts and tuples
were one object. But outputs should be equal everywhere, and the sizes of files between steps decide
how they are split.
"""

import io
import pickle
from typing import Any

MOST_BYTES = 64 << 20
"""Without references a value may grow exponentially, if its parts share their parts."""


def dumps(value: Any) -> bytes:
    """A pickle without references, if `value` consists of Python's own numbers, texts and
    containers. Other objects, cycles and very large values keep their identities.

    >>> word = "fig"
    >>> dumps([word, word]) == dumps([word, "".join(word)])
    True
    """
    file = _Limited()
    pickler = _OfBuiltins(file, protocol=5)
    pickler.fast = True
    try:
        pickler.dump(value)
    except (ValueError, RecursionError):
        return pickle.dumps(value, protocol=5)
    return file.getvalue()


class _OfBuiltins(pickle.Pickler):
    def reducer_override(self, value: Any) -> Any:
        raise ValueError("pickle calls this only for objects of other types")


class _Limited(io.BytesIO):
    def write(self, data: Any) -> int:
        if self.tell() > MOST_BYTES:
            raise ValueError("too large")
        return super().write(data)
