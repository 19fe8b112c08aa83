"""Checksums for comparing a module's values between the submitting program and its tasks.

They are based on the digests of reuse, but ignore what varies between imports or with mere
use: dict order (which may come from a set), the state of random generators and connections,
and caches in closures. Named functions are compared by name, so edits to them are ignored.
"""

import re
import zlib
from collections import defaultdict
from collections.abc import Callable, Collection, Mapping
from types import FunctionType, ModuleType
from typing import Any

from mapreduce.engine.usercode.fingerprints.values import Digests
from mapreduce.engine.usercode.isolation.namespaces import Parts
from mapreduce.engine.usercode.isolation.randomness import is_generator
from mapreduce.engine.usercode.shipping.ownership import is_own
from mapreduce.engine.usercode.walk import attributes_of

MAX_ITEMS = 100_000
MAX_BYTES = 16_000_000
"""A value whose contents exceed either limit is compared only by its type and length."""

_COUNTED = {list, dict, defaultdict, set, frozenset}
_FLAT = {type(None), bool, int, float, str}


def checksum(
    value: Any, replaced: Mapping[str, str], meet: Callable[[Any], None] = lambda code: None
) -> int:
    """Return the checksum of a value.

    `replaced` maps substrings, longest first, to their replacements in the value's strings, and
    digits also in its integers.
    `meet` is called with each function, class and module in the value.
    """
    try:
        text = _Digests(replaced, meet).of("", value)
    except Exception:  # The value is too large or too deep, or another thread is changing it.
        text = f"{type(value).__qualname__} {_length(value)}"
    return zlib.crc32(text.encode(errors="replace"))


def _length(value: Any) -> int | None:
    try:
        return len(value)
    except Exception:  # A user-defined `__len__` may raise anything.
        return None


class _TooLarge(Exception):
    pass


class _Digests(Digests):
    def __init__(self, replaced: Mapping[str, str], meet: Callable[[Any], None]) -> None:
        super().__init__(self._name_of)
        self._replaced = replaced
        self._pattern = re.compile("|".join(map(re.escape, replaced)))
        self._numbers = {
            int(old): int(new) for old, new in replaced.items() if (old + new).isdecimal()
        }
        self._meet = meet
        self._items = self._bytes = 0

    def _name_of(self, code: Any) -> str:
        self._meet(code)
        if isinstance(code, ModuleType):
            return str(attributes_of(code).get("__name__"))
        return f"{code.__module__}:{code.__qualname__}"

    def _count(self, items: int = 0, size_bytes: int = 0) -> None:
        self._items += items
        self._bytes += size_bytes
        if self._items > MAX_ITEMS or self._bytes > MAX_BYTES:
            raise _TooLarge

    def _write(self, kind: str, data: Any = b"") -> None:
        if kind == "bytes":
            self._count(size_bytes=len(data))
        super()._write(kind, data)

    def _text(self, text: str) -> str:
        text = self._pattern.sub(lambda m: self._replaced[m[0]], text) if self._replaced else text
        self._count(size_bytes=len(text))
        return text

    def _number(self, number: int) -> int:
        return self._numbers.get(number, number)

    def _add(self, value: Any) -> None:
        kind = type(value)
        if kind is str:
            self._write("str", self._text(value).encode(errors="surrogatepass"))
        elif kind is int:
            super()._add(self._number(value))
        elif kind is FunctionType:
            self._add_function(value)
        else:
            self._count(items=len(value) if kind in _COUNTED else 0)
            super()._add(value)

    def _add_items(self, kind: str, items: Collection[Any]) -> None:
        if kind == "tuple" and len(items) > 5:  # Shorter tuples mostly come from `__reduce__`.
            self._count(items=len(items))
        if _FLAT.issuperset(map(type, items)):
            flat = [self._text(item) if type(item) is str else item for item in items]
            if self._numbers:
                flat = [self._number(item) if type(item) is int else item for item in flat]
            self._write(f"flat {kind}", ascii(flat).encode())
        else:
            super()._add_items(kind, items)

    def _plain_containers(self, items: Collection[Any]) -> None:
        """Disable the base class's fast path, which would not normalise strings and dicts."""

    def _add_object(self, value: Any) -> None:
        if type(value) in (dict, defaultdict):
            keys = self._sorted(value)
            self._add_items("keys", keys)
            self._add_items("values", [value[key] for key in keys])
            return
        before = self._hash.copy()
        try:
            if not is_generator(value):
                super()._add_object(value)
                return
        except (_TooLarge, RecursionError):
            raise
        except Exception:  # The object can't be pickled, so only its type is compared.
            self._hash = before
        self._add(type(value))

    def _add_function(self, function: FunctionType) -> None:
        """Digest a function by its code's name, which `functools.wraps` does not overwrite."""
        self._meet(function)
        code = function.__code__
        module = function.__globals__.get("__name__", "")
        self._write("function", f"{module}:{code.co_qualname}".encode(errors="replace"))
        if not self.has(function):
            self._remember([function])
            parts = Parts(function).values() if is_own(module) else ()
            fixed = [part for part in parts if not isinstance(part, dict | list | set)]
            body = code if code.co_name == "<lambda>" else None
            self._add_items("parts", [body, vars(function).get("__wrapped__"), *fixed])
