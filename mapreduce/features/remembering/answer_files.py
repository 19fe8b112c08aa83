"""The name and the content of an answer's file, which all later versions must be able to read.

    name     HH/HHH...    the 64 hexadecimal digits of SHA-256(call), divided after the second
    call     the `_encoded` tuple of the function's qualified name and a dict of its arguments
    value    TAG ":" LENGTH ":" BODY, where LENGTH is the size of BODY in decimal
    content  "remembered 2\\n" CHECK "\\n" PICKLE
    CHECK    the 64 hexadecimal digits of SHA-256(name PICKLE)
    PICKLE   the result as a pickle of plain data. A NumPy value is the persistent id
             (is_scalar, the bytes of a .npy file), and a `ZoneInfo` is the persistent id of its key

Format 1 had no `ZoneInfo` in results, and sorted the items of every dict in a call. Format 2 sorts
only the keyword arguments. Any other dict with several items keeps its order, and has a tag such as
"ordered dict". So a call without such a dict has the same name in both formats.

A pickle can't serve as the call, because equal values can have different pickles.
"""

import datetime
import hashlib
import io
import os
import pickle
import sys
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Iterable
from decimal import Decimal
from fractions import Fraction
from pathlib import PurePath
from typing import Any
from uuid import UUID
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from mapreduce.data.formats import plain_pickles
from mapreduce.engine.plan.task_errors import FinalError, TaskError

_MAGIC = b"remembered "
_VERSIONS = b"1", b"2"


class Keywords(dict[str, Any]):
    """Arguments by the names of their parameters, whose order a function is assumed to ignore."""


_DICTS = dict, defaultdict, Counter
_SCALARS: dict[type, Callable[[Any], str]] = {
    type(None): str,
    bool: str,
    int: hex,  # `str` refuses huge integers
    float: float.hex,
    str: str,
    Decimal: str,
    UUID: str,
    datetime.date: datetime.date.isoformat,
    ZoneInfo: str,
}
"""The types whose body is a string. A value's tag is the name of its type."""
_ORDERED: dict[type, Callable[[Any], Iterable[Any]]] = {
    **dict.fromkeys((tuple, list, deque), iter),
    OrderedDict: OrderedDict.items,
    range: lambda numbers: (numbers.start, numbers.stop, numbers.step),
    complex: lambda number: (number.real, number.imag),
    Fraction: Fraction.as_integer_ratio,
    datetime.datetime: lambda time: (time.date(), time.timetz()),
    datetime.time: lambda t: (t.hour, t.minute, t.second, t.microsecond, t.fold, t.tzinfo),
    datetime.timedelta: lambda span: (span.days, span.seconds, span.microseconds),
    datetime.timezone: lambda zone: (zone.utcoffset(None), zone.tzname(None)),
}
"""The types whose body is a sequence of encoded parts."""
_UNORDERED: dict[type, Callable[[Any], Iterable[Any]]] = {
    **dict.fromkeys((set, frozenset), iter),
    **dict.fromkeys((*_DICTS, Keywords), dict.items),
}
"""The types whose encoded parts are sorted."""


class _Refused(Exception):
    """An argument can't identify a call. The message describes the argument and the remedy."""


def name_for(function: str, arguments: dict[str, Any], scratch: str, version: int = 2) -> str:
    """Return the file name for a call. `scratch` is the task's temporary folder, or ""."""
    try:
        call = _encoded((function, Keywords(arguments)), scratch, version)
    except _Refused as refusal:
        raise FinalError(f"the remembered function {function} received {refusal}") from None
    except RecursionError:
        raise FinalError(
            f"an argument of the remembered function {function} contains itself, or is nested too "
            "deeply: pass only the parts that the function needs"
        ) from None
    digest = hashlib.sha256(call).hexdigest()
    return f"{digest[:2]}/{digest[2:]}"


def _encoded(value: Any, scratch: str, version: int) -> bytes:
    kind = type(value)
    tag = "dict" if kind is Keywords else kind.__name__
    if scratch and (kind is str or isinstance(value, PurePath)):
        _refuse_temporary(value, scratch)
    if kind in _SCALARS:
        body = _SCALARS[kind](value).encode(errors="surrogatepass")
    elif kind in (bytes, bytearray):
        body = bytes(value)
    elif kind in _ORDERED:
        body = b"".join([_encoded(part, scratch, version) for part in _ORDERED[kind](value)])
    elif kind in _UNORDERED:
        parts = [_encoded(part, scratch, version) for part in _UNORDERED[kind](value)]
        is_ordered = version > 1 and kind in _DICTS and len(parts) > 1
        tag = f"ordered {tag}" if is_ordered else tag
        body = b"".join(parts if is_ordered else sorted(parts))
    elif isinstance(value, PurePath):
        tag = "path"
        body = str(value).encode(errors="surrogatepass")
    elif _is_numpy(value):
        tag = "ndarray" if tag == "ndarray" else "numpy"
        body = _encoded((value.dtype.descr, value.shape, value.tobytes()), "", version)
    elif kind.__module__.startswith("pandas") and isinstance(value, datetime.datetime):
        raise _Refused("a pandas.Timestamp: pass its str(), or read Parquet with times=text")
    else:
        raise _Refused(
            f"a {kind.__module__}.{kind.__qualname__}, which is not plain data: pass strings, "
            "numbers, lists and dicts, and get clients and models from a @per_process function"
        )
    return b"%s:%d:%s" % (tag.encode(), len(body), body)


def _refuse_temporary(path: str | PurePath, scratch: str) -> None:
    absolute = path if isinstance(path, str) else os.path.abspath(path)  # noqa: PTH100
    if absolute == scratch or absolute.startswith(f"{scratch}/"):
        raise _Refused(
            f"{absolute!r:.200}, but a path in the task's temporary folder does not identify a "
            "file's content: pass the content, as in path.read_bytes()"
        )


def _is_numpy(value: Any) -> bool:
    numpy: Any = sys.modules.get("numpy")
    is_of_numpy = numpy and (type(value) is numpy.ndarray or isinstance(value, numpy.generic))
    return bool(is_of_numpy) and not value.dtype.hasobject


# Contents ----------------------------------------------------------------------------------------


def encode(function: str, name: str, result: Any) -> bytes:
    """Return the content of the file `name`. Raise `FinalError` unless `result` is plain data."""
    file = io.BytesIO()
    try:
        _Pickler(file, protocol=5).dump(result)
        plain_pickles.loads(pickled := file.getvalue(), _load_persistent)
    except MemoryError:
        raise
    except Exception as error:  # an object's own methods may raise anything
        raise FinalError(
            f"the remembered function {function} returned a {type(result).__qualname__} that is "
            f"not plain data ({error}): convert it to strings, numbers, lists and dicts, as with "
            "model_dump() or dataclasses.asdict"
        ) from None
    return b"\n".join([_MAGIC + _VERSIONS[-1], _check(name, pickled), pickled])


def decode(path: str, name: str, content: bytes) -> Any:
    """Return the result in the file `name`, without running any code. `path` is for errors."""
    header, _, rest = content.partition(b"\n")
    check, _, pickled = rest.partition(b"\n")
    version = header.removeprefix(_MAGIC)
    if version.isdigit() and version not in _VERSIONS:
        raise TaskError(f"the answer {path!r} has a newer format: upgrade dynamo-mapreduce")
    damaged = f"the answer {path!r} is damaged: delete this file, and the call is made again"
    if header != _MAGIC + version or version not in _VERSIONS or check != _check(name, pickled):
        raise TaskError(damaged)
    try:
        return plain_pickles.loads(pickled, _load_persistent)
    except MemoryError:
        raise
    except ImportError as error:
        raise TaskError(f"the answer {path!r} needs NumPy: pip install numpy") from error
    except ZoneInfoNotFoundError as error:
        raise TaskError(f"the answer {path!r} needs a time zone: pip install tzdata") from error
    except Exception as error:  # a pickle from another program may raise anything
        raise TaskError(damaged) from error


def _check(name: str, pickled: bytes) -> bytes:
    return hashlib.sha256(name.encode() + pickled).hexdigest().encode()


class _Pickler(pickle.Pickler):
    def persistent_id(self, value: Any) -> tuple[bool, bytes] | str | None:
        """Store zones and NumPy values separately, because their pickles call private code."""
        if type(value) is ZoneInfo:
            return value.key
        if not _is_numpy(value):
            return None
        numpy = sys.modules["numpy"]
        numpy.save(file := io.BytesIO(), value, allow_pickle=False)
        return type(value) is not numpy.ndarray, file.getvalue()


def _load_persistent(stored: tuple[bool, bytes] | str) -> Any:
    if isinstance(stored, str):
        return ZoneInfo(stored)
    from numpy.lib.format import read_array  # NumPy is optional

    is_scalar, content = stored
    array = read_array(io.BytesIO(content), allow_pickle=False)
    return array[()] if is_scalar else array
