"""Checks the arguments of a store's methods, and converts them to built-in types.

Each function returns the converted argument, or raises `RequestError`. Stores call them in the
caller's thread, because a client sends the requests of all its threads together, and messages
can't contain subclasses of built-in types, such as `numpy.str_`.
"""

import reprlib
from collections.abc import Mapping
from enum import Enum
from numbers import Real
from typing import Any

from dynamo.errors import RequestError, TooLarge
from dynamo.values.versions import Context

KEY_LIMIT_BYTES = 1024
VALUE_LIMIT_BYTES = 8 << 20
FOREVER_S = 1e10
"""About 300 years: the exclusive upper limit of `ttl_s`, and the longest timeout."""


def check_key(key: str) -> str:
    if not isinstance(key, str) or not key:
        raise RequestError(f"a key must be a string of 1 to {KEY_LIMIT_BYTES:,} bytes, not {key!r}")
    if type(key) is str and key.isascii():
        size_bytes = len(key)
    else:
        key = check_string("the key", key)
        size_bytes = len(key.encode())
    if size_bytes > KEY_LIMIT_BYTES:
        raise TooLarge("key", size_bytes, KEY_LIMIT_BYTES)
    return key


def check_value(value: bytes) -> bytes:
    if not isinstance(value, bytes):
        raise RequestError(f"a value must be bytes, not {type(value).__name__}; encode it first")
    if len(value) > VALUE_LIMIT_BYTES:
        raise TooLarge("value", len(value), VALUE_LIMIT_BYTES)
    return value if type(value) is bytes else bytes(memoryview(value))


def check_string(name: str, string: str) -> str:
    if not isinstance(string, str):
        raise RequestError(f"{name} must be a string, not {reprlib.repr(string)}")
    try:
        # `str(string)` would return the name of an enum's member instead of its value.
        return string.encode().decode()
    except UnicodeEncodeError as error:
        raise RequestError(f"{name} {string!r} can't be written as UTF-8: {error.reason}") from None


def check_context(name: str, context: Context) -> Context:
    """Return a copy of `context`, which the caller can't change while its put is in progress."""
    if not isinstance(context, Mapping) or not all(map(_is_integer, context.values())):
        raise RequestError(
            f"`{name}` must be the `context` attribute of a get's result, not "
            f"{reprlib.repr(context)}"
        )
    return {check_string(f"a key of {name}", actor): int(count) for actor, count in context.items()}


def check_replicas(name: str, count: int | None) -> int:
    """Return the value of `n`, `r` or `w`, or 0 for the cluster's default.

    Only a node can tell whether its cluster has this many replicas.
    """
    if not count:
        return 0
    number = count.value if isinstance(count, Enum) else count
    if not _is_integer(number):
        raise RequestError(f"`{name}` must be a number of replicas, not {reprlib.repr(count)}")
    return int(number)


def check_limit(limit: int) -> int:
    if not _is_integer(limit) or limit < 0:
        raise RequestError(
            f"`limit` must be a number of keys, 0 or more, not {reprlib.repr(limit)}"
        )
    return int(limit)


def check_timeout(name: str, seconds: float | None) -> float:
    """Return a finite time limit, or 0.0 if `seconds` is not set."""
    if not seconds:
        return 0.0
    if not _is_real(seconds):
        raise RequestError(f"`{name}` must be a number of seconds, not {reprlib.repr(seconds)}")
    # A deadline of NaN never passes, so NaN is treated like infinity.
    return float(max(seconds, -FOREVER_S)) if seconds < FOREVER_S else FOREVER_S


def check_ttl(ttl_s: float) -> float:
    if not (_is_real(ttl_s) and 0 < ttl_s < FOREVER_S):
        raise RequestError(f"`ttl_s` must be a number of seconds above 0, not {ttl_s!r}")
    return float(ttl_s)


def _is_real(number: object) -> bool:
    return isinstance(number, Real)


def _is_integer(number: Any) -> bool:
    """Return whether `number` is a whole number that MessagePack can represent."""
    return _is_real(number) and -(2**63) <= number < 2**64 and number == int(number)
