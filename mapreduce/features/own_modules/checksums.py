"""A number for a value, the same in the program and in a task that has imported its module.

It is the digest that reuse takes, without what differs between two imports or by mere use: the
order of a dict, which may come from a set, the state of a random generator or a connection, the
caches in closures. Functions count by their names, so an edited file is no difference.
"""

import re
import zlib
from collections import defaultdict
from collections.abc import Callable, Collection, Mapping
from types import FunctionType, ModuleType
from typing import Any

from mapreduce.engine.usercode.isolation.namespaces import Parts
from mapreduce.engine.usercode.isolation.randomness import is_generator
from mapreduce.engine.usercode.shipping.ownership import is_own
from mapreduce.features.reuse.code.values import Digests

MOST_ITEMS = 100_000
MOST_BYTES = 16_000_000
"""A larger value, with all that it contains, counts only by its type and length."""

_COUNTED = {list, dict, defaultdict, set, frozenset}
_FLAT = {type(None), bool, int, float, str}


def checksum(
    value: Any, replaced: Mapping[str, str], meet: Callable[[Any], None] = lambda code: None
) -> int:
    """`replaced` maps parts of texts to what counts in their place, the longest first. `meet` is
    told the functions, classes and modules in the value."""
    try:
        text = _Digests(replaced, meet).of("", value)
    except Exception:  # it is too large or too deep, or a thread is changing it
        text = f"{type(value).__qualname__} {_length(value)}"
    return zlib.crc32(text.encode(errors="replace"))


def attributes_of(value: Any) -> Mapping[str, Any]:
    """Without running code of its class."""
    try:
        return dict(object.__getattribute__(value, "__dict__"))
    except (AttributeError, TypeError):
        return {}


def _length(value: Any) -> int | None:
    try:
        return len(value)
    except Exception:  # an object's own method may raise any error
        return None


class _TooLarge(Exception):
    pass


class _Digests(Digests):
    def __init__(self, replaced: Mapping[str, str], meet: Callable[[Any], None]) -> None:
        super().__init__(self._name_of)
        self._replaced = replaced
        self._pattern = re.compile("|".join(map(re.escape, replaced)))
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
        if self._items > MOST_ITEMS or self._bytes > MOST_BYTES:
            raise _TooLarge

    def _write(self, kind: str, data: Any = b"") -> None:
        if kind == "bytes":
            self._count(size_bytes=len(data))
        super()._write(kind, data)

    def _text(self, text: str) -> str:
        text = self._pattern.sub(lambda m: self._replaced[m[0]], text) if self._replaced else text
        self._count(size_bytes=len(text))
        return text

    def _add(self, value: Any) -> None:
        kind = type(value)
        if kind is str:
            self._write("str", self._text(value).encode(errors="surrogatepass"))
        elif kind is FunctionType:
            self._add_function(value)
        else:
            self._count(items=len(value) if kind in _COUNTED else 0)
            super()._add(value)

    def _add_items(self, kind: str, items: Collection[Any]) -> None:
        if kind == "tuple" and len(items) > 5:  # the shorter ones are mostly the parts of objects
            self._count(items=len(items))
        if _FLAT.issuperset(map(type, items)):
            flat = [self._text(one) if type(one) is str else one for one in items]
            self._write(f"flat {kind}", ascii(flat).encode())
        else:
            super()._add_items(kind, items)

    def _plain_containers(self, items: Collection[Any]) -> None:
        """None: the texts and dicts in them need the methods here."""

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
        except Exception:  # it can't be pickled
            self._hash = before
        self._add(type(value))

    def _add_function(self, function: FunctionType) -> None:
        """A decorator copies `__qualname__` to its wrapper, but not the name of the code."""
        self._meet(function)
        code = function.__code__
        module = function.__globals__.get("__name__", "")
        self._write("function", f"{module}:{code.co_qualname}".encode(errors="replace"))
        if not self.has(function):
            self._remember([function])
            parts = Parts(function).values() if is_own(module) else ()
            fixed = [one for one in parts if not isinstance(one, dict | list | set)]
            body = code if code.co_name == "<lambda>" else None
            self._add_items("parts", [body, vars(function).get("__wrapped__"), *fixed])
