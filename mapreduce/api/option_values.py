"""Converts the values that users pass as options to plain built-in types.

A job's specification is encoded with msgspec, which accepts neither NumPy's types nor a float
in place of an int. `mapreduce.engine.plan.options.converted` chooses a function for each option.
"""

import math
import numbers
import os
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

from mapreduce.errors import JobError

BOOLEANS = {
    **dict.fromkeys(("yes", "y", "true", "on", "1"), True),
    **dict.fromkeys(("no", "n", "false", "off", "0"), False),
}
"""The spellings of a boolean in options and parameters, in lower case."""


def as_flag(value: object) -> bool:
    """Return a value's truth, except that strings such as "no" and "0" are false.

    >>> as_flag(1), as_flag(None), as_flag("False")
    (True, False, False)
    """
    return BOOLEANS.get(value.lower(), bool(value)) if isinstance(value, str) else bool(value)


def as_strict_flag(value: object, rule: str) -> bool:
    """Convert a value like `as_flag`, but raise `JobError` with `rule` for an unknown string.

    If a misspelled `overwrite="partitions"` were true, it would delete the other partitions.
    """
    if isinstance(value, str) and value and value.lower() not in BOOLEANS:
        raise JobError(f"{rule}, not {value!r}")
    return as_flag(value)


def as_int(name: str, value: Any, rounding: Callable[[Any], int] | None = None) -> Any:
    """Convert a finite number to an int. Return other values unchanged, for the range check.

    Without `rounding`, a number with a fraction raises `JobError`.

    >>> as_int("memory_bytes", 256e6), as_int("max_running", 1.5, math.ceil)
    (256000000, 2)
    """
    if isinstance(value, numbers.Integral):
        return int(value)
    if not (isinstance(value, numbers.Real) and math.isfinite(value)):
        return value
    if rounding is None and value != math.floor(value):
        raise JobError(f"{name} must be a whole number, not {value!r}")
    return (rounding or math.floor)(value)


def as_count(name: str, value: Any, minimum: int) -> int:
    """Convert a whole number of any type to an int, and check that it is at least `minimum`.

    >>> as_count("per_task", 1e3, 1)
    1000
    """
    is_whole = isinstance(value, numbers.Real) and math.isfinite(value) and value % 1 == 0
    if not (is_whole or hasattr(value, "__index__")) or value < minimum:
        raise JobError(f"{name} must be a whole number of at least {minimum}, not {value!r}")
    return int(value)


def as_str(value: Any) -> Any:
    """Convert a subclass of str, such as NumPy's, to str. Return other values unchanged."""
    return str.__str__(value) if isinstance(value, str) else value


def as_paths(paths: Iterable[str | Path] | str | Path) -> tuple[str | Path, ...]:
    """Convert one path or several paths to a tuple.

    >>> as_paths("a.txt"), as_paths(["a.txt"]), as_paths("")
    (('a.txt',), ('a.txt',), ())
    """
    if isinstance(paths, str | os.PathLike):
        return (paths,) if paths else ()
    return tuple(paths)
