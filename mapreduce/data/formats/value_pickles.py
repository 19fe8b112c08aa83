"""Pickles whose bytes depend only on values, not on object identity.

pickle writes a repeated object as a reference, so its bytes depend on which equal strings and
tuples were the same object. But a job's output should be identical on every runner, and the
sizes of intermediate files determine how they are split.
"""

import io
import pickle
from typing import Any

MAX_BYTES = 64 << 20
"""The size at which `dumps` falls back to an ordinary pickle.

Without references, a value whose nested parts are shared can grow exponentially.
"""


def dumps(value: Any) -> bytes:
    """Pickle a value without references if it has only built-in scalars and containers.

    Other objects, cycles and very large values are pickled in the ordinary way.

    >>> word = "fig"
    >>> dumps([word, word]) == dumps([word, "".join(word)])
    True
    """
    return without_references(value) or pickle.dumps(value, protocol=5)


def without_references(value: Any) -> bytes | None:
    """Pickle a value without references, or return None if it needs an ordinary pickle."""
    file = _Limited()
    pickler = _OfBuiltins(file, protocol=5)
    pickler.fast = True
    try:
        pickler.dump(value)
    except (ValueError, RecursionError):
        return None
    return file.getvalue()


class _OfBuiltins(pickle.Pickler):
    def reducer_override(self, value: Any) -> Any:
        raise ValueError("pickle calls this only for objects of other types")


class _Limited(io.BytesIO):
    def write(self, data: Any) -> int:
        if self.tell() > MAX_BYTES:
            raise ValueError("too large")
        return super().write(data)
