"""Digests any value, with the same result in every process.

A pickle won't do: its bytes depend on the order of sets, and on which equal strings are one object.
So this module walks the value itself, and asks objects for their parts as pickle does.
"""

import copyreg
import datetime
import decimal
import functools
import hashlib
import io
import itertools
import pickle
import re
import struct
import sys
import threading
import types
import weakref
from collections.abc import Callable, Collection, Iterable, Mapping
from pathlib import PurePath
from typing import Any

from mapreduce.usercode.shipping.ownership import is_own

CODE = (types.FunctionType, type, types.ModuleType)
"""What a value only refers to, by the text that `Digests` is given for it."""

_MANY = 32
"""Containers with this many items are first tried in one piece, which is 20 times as fast."""
_ATOMS = {type(None), bool, int, float, complex, str, bytes}
_SCALARS = {*_ATOMS, decimal.Decimal, datetime.date, datetime.timedelta}
_OF_THIS_RUN = re.compile(r"^/.*/\.modules(?=/)")
"""The folder of sent modules, which is another in each run."""
_CODE_PARTS = (
    *("co_name", "co_code", "co_consts", "co_names", "co_varnames", "co_freevars", "co_cellvars"),
    *("co_flags", "co_argcount", "co_posonlyargcount", "co_kwonlyargcount", "co_exceptiontable"),
)
"""All but the file and the lines."""


def _cell(cell: types.CellType) -> list[Any]:
    try:
        return [cell.cell_contents]
    except ValueError:  # the variable is not set yet
        return []


_PARTS: Mapping[type, Callable[[Any], object]] = {
    types.CodeType: lambda code: tuple(getattr(code, name) for name in _CODE_PARTS),
    types.CellType: _cell,
    types.MethodType: lambda method: (method.__func__, method.__self__),
    property: lambda one: (one.fget, one.fset, one.fdel),
    classmethod: lambda one: one.__func__,
    staticmethod: lambda one: one.__func__,
    types.MappingProxyType: dict,
    **dict.fromkeys((type({}.keys()), type({}.values()), type({}.items())), list),
    weakref.ref: lambda reference: reference(),
    weakref.WeakKeyDictionary: dict,
    weakref.WeakValueDictionary: dict,
    struct.Struct: lambda one: one.format,
    memoryview: lambda view: (view.format, view.shape, view.tobytes()),
    threading.local: vars,
    **dict.fromkeys((type(threading.Lock()), type(threading.RLock())), lambda lock: None),
}
"""The parts of objects that can't be pickled, or whose pickle has only a name."""


class Digests:
    """Digests values, and remembers the objects in them: whether two names have the same list or
    two equal ones matters as soon as a task changes it.

    `refer` returns the text that stands for a function, a class or a module.

    >>> def digest(value):
    ...     return Digests(repr).of("x", value)
    >>> digest({"a", "b"}) == digest({"b", "a"}), digest(1) == digest(1.0)
    (True, False)
    >>> digest([[0]] * 2) == digest([[0], [0]])
    False
    """

    def __init__(self, refer: Callable[[Any], str]) -> None:
        self._refer = refer
        self._places: dict[int, tuple[str, int]] = {}
        """The id of an object -> the name of the value that had it first, and its number there."""
        self._kept: list[Any] = []
        """These objects: the id of one that is freed would be used again."""

    def of(self, name: str, value: Any) -> str:
        """The digest of a value. Raises what pickle would, for an object such as a socket."""
        self._hash = hashlib.sha256()
        self._next_places = zip(itertools.repeat(name), itertools.count())
        self._add(value)
        return self._hash.hexdigest()[:32]

    def _write(self, kind: str, data: Any = b"") -> None:
        self._hash.update(f"{kind} {len(data)} ".encode())
        self._hash.update(data)

    def _add(self, value: Any) -> None:
        kind = type(value)
        if kind is str:
            self._write("str", _OF_THIS_RUN.sub("", value).encode(errors="surrogatepass"))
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
            self._add_items("bytecode", _PARTS[kind](value))  # type: ignore[arg-type]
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
            self._add_items("object", (kind, _parts(value)))

    def _add_items(self, kind: str, items: Collection[Any]) -> None:
        self._write(f"{kind} {len(items)}")
        if len(items) >= _MANY and (inner := self._plain_containers(items)) is not None:
            self._remember(inner)
            pickler = pickle.Pickler(types.SimpleNamespace(write=self._hash.update), protocol=5)
            pickler.fast = True  # writes no references to objects that it has written
            pickler.dump(list(items))
        else:
            for item in items:
                self._add(item)

    def _plain_containers(self, items: Collection[Any]) -> list[Any] | None:
        """All lists and dicts in `items`, if these are trees of them, of tuples and of scalars."""
        found: list[Any] = []
        ids: set[int] = set()
        while kinds := {kind for kind in set(map(type, items)) if not _is_scalar(kind)}:
            if not kinds <= {tuple, list, dict}:
                return None
            level = [item for item in items if type(item) in kinds]
            mutable = [item for item in level if type(item) is not tuple]
            found += mutable
            ids.update(map(id, mutable))
            if len(ids) < len(found) or not self._places.keys().isdisjoint(ids):
                return None
            values = (item.values() for item in mutable if type(item) is dict)
            items = [*itertools.chain(*level), *itertools.chain.from_iterable(values)]
        return found

    def _sorted(self, items: Collection[Any]) -> list[Any]:
        if set(map(type, items)) in ({str}, {bytes}, {int}):
            return sorted(items)
        return sorted(items, key=_rank)


class _Ranks(Digests):
    """Digests the items of a set only to sort them. It does not enter their sets, which often lead
    back to them."""

    def _sorted(self, items: Collection[Any]) -> list[Any]:
        return [len(items)]


def _rank(item: Any) -> str:
    if type(item) in _ATOMS or (type(item) is tuple and _ATOMS.issuperset(map(type, item))):
        return repr(item)
    return _Ranks(lambda code: getattr(code, "__qualname__", "")).of("", item)


def _is_scalar(kind: type) -> bool:
    numpy = sys.modules.get("numpy")
    is_of_numpy = numpy is not None and kind.__module__ == "numpy"
    return kind in _SCALARS or (is_of_numpy and issubclass(kind, numpy.number))  # type: ignore[union-attr]


def _parts(value: Any) -> object:
    """What an object consists of, besides its class."""
    kind = type(value)
    if kind in _PARTS:
        return _PARTS[kind](value)
    if name := _name_in_library(value):
        return name
    if isinstance(value, io.IOBase) and (value.closed or _is_log(value)):
        return None  # as `with open(...) as file` at the top of a module leaves it
    if is_own(kind.__module__):
        # Its own way to pickle may leave out attributes, and tasks may get it without a pickle.
        return _reduced(value), object.__getstate__(value)
    return str(value) if isinstance(value, PurePath) else _reduced(value)


def _is_log(file: io.IOBase) -> bool:
    return file.writable() and not file.readable()


def _reduced(value: Any) -> object:
    reduce = copyreg.dispatch_table.get(type(value))
    reduced: Any = reduce(value) if reduce else value.__reduce_ex__(5)
    if isinstance(reduced, str):  # a name in a module: a function in C, or a wrapper of a function
        module = sys.modules.get(getattr(value, "__module__", None) or "")
        wrapped = getattr(value, "__dict__", None) if hasattr(value, "__wrapped__") else None
        return reduced, wrapped or module
    make, arguments, state, items, pairs = (*reduced, None, None, None)[:5]
    if isinstance(value, set | frozenset) and arguments == (list(value),):
        arguments = frozenset(value)
    return make, arguments, state, tuple(items or ()), tuple(pairs or ())


def _name_in_library(value: Any) -> str | None:
    """The name of an object that belongs to a library, such as `sys.stderr` or `os.environ`."""
    names = (_objects_in(module).get(id(value)) for module in ("sys", type(value).__module__))
    return next((name for name, one in filter(None, names) if one is value), None)


@functools.cache
def _objects_in(module: str) -> dict[int, tuple[str, Any]]:
    names: Iterable[tuple[str, Any]] = () if is_own(module) else vars(sys.modules[module]).items()
    return {id(value): (f"{module}.{name}", value) for name, value in list(names)}
