"""Digests any value, with the same result in every process.

A pickle won't do: its bytes depend on the order of sets, and on which equal strings are one object.
So this module walks the value itself, and asks objects for their parts as pickle does.
"""

import datetime
import decimal
import hashlib
import itertools
import pickle
import re
import sys
import types
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Any

from mapreduce.engine.usercode.fingerprints import parts

CODE = (types.FunctionType, type, types.ModuleType)
"""The types that are digested by reference, through the `refer` callback of `Digests`."""

_MANY = 32
"""From this length on, a container of plain data is pickled whole, which is 20 times as fast."""
_ATOMS = {type(None), bool, int, float, complex, str, bytes}
_SCALARS = {*_ATOMS, decimal.Decimal, datetime.date, datetime.timedelta}
_OF_THIS_RUN = re.compile(r"^/.*/\.modules(?=/)")
"""Matches the folder of the sent modules. It differs in each run, so digests omit it."""
_MAX_NOTED_LENGTH = 10_000
_MAX_NOTED_ITEMS = 1000
"""How many items of a value's large containers are searched for paths."""


def _ignore(text: str) -> None:
    pass


class Digests:
    """Computes digests of values, taking into account which objects they share.

    Sharing matters because a task can tell one list from two equal lists by modifying it.

    `refer` returns the label that represents a function, class or module. `note` is called
    with each string, except long strings. In large containers, only possible paths are noted.

    >>> def digest(value):
    ...     return Digests(repr).of("x", value)
    >>> digest({"a", "b"}) == digest({"b", "a"}), digest(1) == digest(1.0)
    (True, False)
    >>> digest([[0]] * 2) == digest([[0], [0]])
    False
    """

    def __init__(self, refer: Callable[[Any], str], note: Callable[[str], None] = _ignore) -> None:
        self._refer = refer
        self._note = note
        self._places: dict[int, tuple[str, int]] = {}
        """For each object id, the name of the first value that contained it, and its position."""
        self._kept: list[Any] = []
        """References that keep the objects in `_places` alive, so their ids are not reused."""

    def of(self, name: str, value: Any) -> str:
        """Return a value's digest. An object such as a socket raises the error of pickling it."""
        self._hash = hashlib.sha256()
        self._next_places = zip(itertools.repeat(name), itertools.count())
        self._items_to_note = _MAX_NOTED_ITEMS
        known = len(self._places)
        try:
            self._add(value)
        except Exception:
            # Forget the new objects, so that another value that contains them fails too.
            while len(self._places) > known:
                self._places.popitem()
            raise
        return self._hash.hexdigest()[:32]

    @property
    def objects(self) -> list[Any]:
        """The objects tracked by identity in the values digested so far."""
        return [*itertools.chain.from_iterable(self._kept)]

    def has(self, value: Any) -> bool:
        """Return whether this very object is part of a value that was digested."""
        return id(value) in self._places

    def _write(self, kind: str, data: Any = b"") -> None:
        self._hash.update(f"{kind} {len(data)} ".encode())
        self._hash.update(data)

    def _add(self, value: Any) -> None:
        kind = type(value)
        if kind is str:
            self._write("str", _OF_THIS_RUN.sub("", value).encode(errors="surrogatepass"))
            if len(value) <= _MAX_NOTED_LENGTH:
                self._note(value)
        elif kind is parts.Prose:
            self._write("prose", value.encode(errors="surrogatepass"))
        elif kind is bytes or kind is pickle.PickleBuffer:
            self._write("bytes", pickle.PickleBuffer(value).raw())
        elif kind in _ATOMS:
            self._write("atom", pickle.dumps(value, protocol=5))
        elif issubclass(kind, CODE) or value is hash:
            self._write("code", self._refer(value).encode(errors="surrogatepass"))
        elif kind is tuple:
            self._add_items("tuple", value)
        elif kind is frozenset:
            self._add_items("frozenset", self._sorted(value))
        elif kind is types.CodeType:
            # Don't report a code object's strings: `mentions` picks those that matter.
            noting, self._note = self._note, _ignore
            self._add_items("compiled", parts.of_code(value))
            self._note = noting
        elif (place := self._places.get(id(value))) is not None:
            self._add_items("again", place)
        else:
            self._remember([value])
            self._add_object(value)

    def _remember(self, objects: list[Any]) -> None:
        self._kept.append(objects)
        self._places.update(zip(map(id, objects), self._next_places))

    def _add_object(self, value: Any) -> None:
        kind = type(value)
        if kind is list:
            self._add_items("list", value)
        elif kind is dict:
            self._add_items("keys", value)
            self._add_items("values", value.values())
        elif kind is set:
            self._add_items("set", self._sorted(value))
        else:
            self._add_items("object", (kind, parts.object_parts(value)))

    def _add_items(self, kind: str, items: Collection[Any]) -> None:
        self._write(f"{kind} {len(items)}")
        if len(items) >= _MANY and (inner := self._plain_containers(items)) is not None:
            self._remember(inner)
            pickler = pickle.Pickler(types.SimpleNamespace(write=self._hash.update), protocol=5)
            pickler.fast = True  # Disable the memo, so that object identity has no effect.
            pickler.dump(list(items))
            for item in itertools.islice(_flattened(items), self._items_to_note):
                self._items_to_note -= 1
                # Skip plain words, because a word list often contains the name of a folder.
                is_short_string = type(item) is str and len(item) <= _MAX_NOTED_LENGTH
                if is_short_string and ("." in item or "/" in item):
                    self._note(item)
        else:
            for item in items:
                self._add(item)

    def _plain_containers(self, items: Collection[Any]) -> list[Any] | None:
        """Return the lists and dicts nested in `items`, or None if `items` is not plain data.

        Plain data consists of scalars, tuples, and lists and dicts that occur only once.
        """
        containers: list[Any] = []
        ids: set[int] = set()
        while kinds := {kind for kind in set(map(type, items)) if not _is_scalar(kind)}:
            if not kinds <= {tuple, list, dict}:
                return None
            level = [item for item in items if type(item) in kinds]
            mutable = [item for item in level if type(item) is not tuple]
            containers += mutable
            ids.update(map(id, mutable))
            if len(ids) < len(containers) or not self._places.keys().isdisjoint(ids):
                return None
            values = (item.values() for item in mutable if type(item) is dict)
            items = [*itertools.chain(*level), *itertools.chain.from_iterable(values)]
        return containers

    def _sorted(self, items: Collection[Any]) -> list[Any]:
        if set(map(type, items)) in ({str}, {bytes}, {int}):
            return sorted(items)
        return sorted(items, key=_rank)


class _Ranks(Digests):
    """Computes sort keys for a set's items. It skips nested sets, which often form cycles."""

    def _sorted(self, items: Collection[Any]) -> list[Any]:
        return [len(items)]


def _flattened(items: Iterable[Any]) -> Iterator[Any]:
    """Yield the scalars in plain data, including the keys of dicts."""
    for item in items:
        if type(item) in (tuple, list, dict):
            yield from _flattened(item.items() if type(item) is dict else item)
        else:
            yield item


def _rank(item: Any) -> str:
    if type(item) in _ATOMS or (type(item) is tuple and _ATOMS.issuperset(map(type, item))):
        return repr(item)
    return _Ranks(lambda code: getattr(code, "__qualname__", "")).of("", item)


def _is_scalar(kind: type) -> bool:
    numpy = sys.modules.get("numpy")
    is_of_numpy = numpy is not None and kind.__module__ == "numpy"
    return kind in _SCALARS or (is_of_numpy and issubclass(kind, numpy.number))  # type: ignore[union-attr]
