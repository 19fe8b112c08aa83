"""Encodes keys and values in plain Python, to the same bytes as the compiled core.

The *code* of an object is its encoding as pickle opcodes, which pairs/core/values.pxi lists.
Each value is encoded separately, so decoded values share no objects even if the originals
did. This matters because sharing would be visible in a pickle of the values.
"""

import io
import itertools
import pickle
import struct
from collections.abc import Iterator
from datetime import UTC, date, datetime
from typing import Any

DATE_HEAD = pickle.GLOBAL + b"datetime\ndate\n" + pickle.SHORT_BINBYTES + b"\4"
DATETIME_HEAD = pickle.GLOBAL + b"datetime\ndatetime\n" + pickle.SHORT_BINBYTES + b"\12"
NAIVE_TAIL = pickle.TUPLE1 + pickle.REDUCE
UTC_TAIL = pickle.GLOBAL + b"datetime\nUTC\n" + pickle.TUPLE2 + pickle.REDUCE
"""The code of a date or datetime is a head, the state from its pickle, and a tail."""

_MAX_DEPTH = 32
"""The maximum nesting depth that `plain_code` encodes. Deeper tuples are pickled."""
_SINGLETON_BYTES = 5
"""The maximum encoded length of an object that Python caches. -1 needs this many bytes."""
_COPIED_BYTES = 16 << 10
"""The approximate number of bytes that `copies` decodes at a time."""
_SMALL_INTS = [pickle.BININT1 + bytes([number]) for number in range(256)]
_SHORT_STRING_HEADERS = [pickle.SHORT_BINUNICODE + bytes([size]) for size in range(256)]
_CONSTANTS = {None: pickle.NONE, True: pickle.NEWTRUE, False: pickle.NEWFALSE}
_int32 = struct.Struct("<ci").pack
_int64 = struct.Struct("<cBq").pack
_float = struct.Struct(">cd").pack
_long_size = struct.Struct("<cI").pack


def plain_code(value: Any, depth: int = 0) -> bytes:
    """Encode None, a number, a string, bytes, a date, a datetime or a tuple of these.

    Returns b"" for other values, and for a datetime in a zone other than UTC.

    >>> plain_code((7, "to")), plain_code((7, ["to"]))
    (b'(K\\x07\\x8c\\x02tot', b'')
    """
    kind = type(value)
    if kind is str:
        text: bytes = value.encode("utf-8", "surrogatepass")
        if len(text) < 256:
            return _SHORT_STRING_HEADERS[len(text)] + text
        return _long_size(pickle.BINUNICODE, len(text)) + text
    if kind is int:
        if 0 <= value < 256:
            return _SMALL_INTS[value]  # type: ignore[no-any-return]
        if -(1 << 31) <= value < 1 << 31:
            return _int32(pickle.BININT, value)
        return _int64(pickle.LONG1, 8, value) if -(1 << 63) <= value < 1 << 63 else b""
    if kind is float:
        return _float(pickle.BINFLOAT, value)
    if kind is tuple:
        return _of_tuple(value, depth + 1) if depth < _MAX_DEPTH else b""
    if kind is bytes:
        return _of_bytes(value)
    if kind is date:
        return DATE_HEAD + _state_of(value) + NAIVE_TAIL
    if kind is datetime and (value.tzinfo is None or value.tzinfo is UTC):
        return DATETIME_HEAD + _state_of(value) + (NAIVE_TAIL if value.tzinfo is None else UTC_TAIL)
    return _CONSTANTS[value] if value is None or kind is bool else b""


def pickled_code(value: Any) -> bytes:
    """Encode an object as an embedded pickle. Return b"" if it can't be pickled."""
    try:
        return _of_bytes(pickle.dumps(value, protocol=5)) + pickle.BINPERSID
    except Exception:  # an object's __reduce__ may raise anything
        return b""


def code_of(value: Any) -> bytes:
    """Encode any object as pickle opcodes. Return b"" if it can't be pickled."""
    return plain_code(value) or pickled_code(value)


def decoded(codes: bytes) -> list[Any]:
    """Decode the concatenated results of `code_of` into a list of objects.

    >>> decoded(plain_code(2.5) + pickled_code({"to"}))
    [2.5, {'to'}]
    """
    body = pickle.MARK + codes + pickle.LIST + pickle.STOP
    try:
        return pickle.loads(body)  # type: ignore[no-any-return]
    except pickle.UnpicklingError:  # an embedded pickle needs `_Unpickler`
        head = pickle.PROTO + b"\5" + pickle.FRAME + len(body).to_bytes(8, "little")
    return _Unpickler(io.BytesIO(head + body)).load()  # type: ignore[no-any-return]


def singleton_of(code: bytes, default: Any) -> Any:
    """Return the decoded object if decoding always gives the same instance, else `default`.

    Python caches such objects as None, small integers and single letters.

    >>> singleton_of(plain_code(1), "many"), singleton_of(plain_code(1.0), "many")
    (1, 'many')
    """
    if len(code) > _SINGLETON_BYTES:
        return default
    first, second = decoded(code * 2)
    return first if first is second else default


def copies(code: bytes, count: int) -> Iterator[Any]:
    """Return an iterator over `count` copies of an encoded object, decoded lazily in batches.

    >>> list(copies(plain_code("to"), 2))
    ['to', 'to']
    """
    step = _COPIED_BYTES // len(code) or 1
    parts = (decoded(code * min(step, left)) for left in range(count, 0, -step))
    return itertools.chain.from_iterable(parts)


class _Unpickler(pickle.Unpickler):
    persistent_load = staticmethod(pickle.loads)


def _of_tuple(value: tuple[Any, ...], depth: int) -> bytes:
    codes = [pickle.MARK]
    for part in value:
        if not (code := plain_code(part, depth)):
            return b""
        codes.append(code)
    codes.append(pickle.TUPLE)
    return b"".join(codes)


def _state_of(moment: Any) -> bytes:
    state: bytes = moment.__reduce_ex__(5)[1][0]
    return state


def _of_bytes(data: bytes) -> bytes:
    if len(data) < 256:
        return pickle.SHORT_BINBYTES + bytes([len(data)]) + data
    return _long_size(pickle.BINBYTES, len(data)) + data
