"""Splitting functions, classes and other objects into the parts that `values` digests."""

import contextlib
import copyreg
import dataclasses
import functools
import gc
import importlib
import inspect
import io
import re
import struct
import sys
import threading
import types
import typing
import weakref
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextvars import ContextVar
from pathlib import PurePath
from typing import Any

import msgspec

from mapreduce.engine.usercode.calling import OwnFactory
from mapreduce.engine.usercode.isolation.program_seeds import FirstSeeds
from mapreduce.engine.usercode.shipping.loading import value_of
from mapreduce.engine.usercode.shipping.ownership import is_own

_CODE_PARTS = (
    *("co_name", "co_code", "co_consts", "co_names", "co_varnames", "co_freevars", "co_cellvars"),
    *("co_flags", "co_argcount", "co_posonlyargcount", "co_kwonlyargcount", "co_exceptiontable"),
)
"""The attributes of a code object that are digested. File names and line numbers are not."""
_OF_PYTHON = {
    *("__builtins__", "__cached__", "__file__", "__loader__", "__path__", "__spec__", "__doc__"),
    *("__dict__", "__weakref__", "__slotnames__", "__firstlineno__", "_abc_impl", "__name__"),
    *("__warningregistry__", "__annotations__", "__annotate__", "__annotate_func__", "__package__"),
    *("__annotations_cache__", "__conditional_annotations__", "__classdict__"),
}
"""Python's own bookkeeping names in modules, classes and closures, which are skipped."""
_OF_PYDANTIC = {
    *("__pydantic_core_schema__", "__pydantic_validator__", "__pydantic_serializer__"),
    *("__pydantic_parent_namespace__", "__pydantic_setattr_handlers__", "__signature__"),
}
"""Attributes that pydantic derives from a class. They are skipped as they contain addresses."""
_STRING_HEADER = re.compile(rb"(?=([\xa1-\xbf]|\xd9.|\xda..)[\w./~*\xc2-\xf4-])", re.DOTALL)
"""Matches where a MessagePack string may begin that starts like a path."""
_SEARCHED_PLAN_BYTES = 4 << 20


class Prose(str):
    """A docstring or name that is digested, but not searched for variable and file names."""

    __slots__ = ()


def _cell(cell: types.CellType) -> list[Any]:
    try:
        return [cell.cell_contents]
    except ValueError:  # the variable is not set yet
        return []


def _lazy_frame(frame: Any) -> object:
    """Return a Polars query plan, and the strings in it that may be the paths that it scans."""
    plan = frame.__getstate__()
    strings = []
    for header in _STRING_HEADER.finditer(plan, 0, _SEARCHED_PLAN_BYTES):
        encoded = header[1]
        size = int.from_bytes(encoded[1:]) if encoded[1:] else encoded[0] & 0x1F
        start = header.end(1)
        with contextlib.suppress(UnicodeDecodeError):
            strings.append(plan[start : start + size].decode())
    return plan, [text for text in strings if text.isprintable() and ("." in text or "/" in text)]


_PARTS: Mapping[type, Callable[[Any], object]] = {
    types.CellType: _cell,
    types.MethodType: lambda method: (method.__func__, method.__self__),
    property: lambda obj: (obj.fget, obj.fset, obj.fdel),
    classmethod: lambda obj: obj.__func__,
    staticmethod: lambda obj: obj.__func__,
    types.MappingProxyType: dict,
    **dict.fromkeys((type({}.keys()), type({}.values()), type({}.items())), list),
    weakref.ref: lambda reference: reference(),
    weakref.WeakKeyDictionary: dict,
    weakref.WeakValueDictionary: dict,
    struct.Struct: lambda obj: obj.format,
    memoryview: lambda view: (view.format, view.shape, view.tobytes()),
    threading.local: vars,
    ContextVar: lambda variable: (variable.name, value_of(variable)),
    FirstSeeds: lambda seeds: None,  # Tasks that draw record their seeds in `Reads.context`.
    **dict.fromkeys((type(threading.Lock()), type(threading.RLock())), lambda lock: None),
}
"""Functions that return the parts of objects that can't be pickled, or are pickled by name."""
_OF_LIBRARIES: Mapping[str, Callable[[Any], object]] = {
    "mapreduce PickledOutput": lambda output: output.digests,  # Its folder is temporary.
    "mapreduce RateLimit": lambda limit: None,  # It changes no result.
    "numba ReduceMixin": lambda obj: {**obj._reduce_states(), "uuid": None},
    "pydantic Decorator": lambda obj: (obj.cls_var_name, obj.func, obj.shim, obj.info),
    "pydantic TypeAdapter": lambda obj: (obj._type, obj._config),
    "polars LazyFrame": _lazy_frame,
    "msgspec Meta": lambda obj: list(obj.__rich_repr__()),
    "msgspec Factory": lambda obj: obj.factory,
    "msgspec StructConfig": lambda obj: [getattr(obj, n) for n in dir(obj) if n[0] != "_"],
    **dict.fromkeys(
        ["typing ForwardRef", "annotationlib ForwardRef"], lambda obj: obj.__forward_arg__
    ),
}
"""Like `_PARTS`, keyed by "package Class", for library objects without a reproducible pickle."""


def names_in(space: Iterable[str]) -> list[str]:
    """Return the sorted names in a module or class, without Python's bookkeeping names."""
    return sorted(name for name in set(space) - _OF_PYTHON if isinstance(name, str))


def of_code(code: types.CodeType) -> tuple[Any, ...]:
    return tuple(getattr(code, name) for name in _CODE_PARTS)


def function_parts(function: types.FunctionType) -> object:
    """Return the parts of a function to digest, except its globals and annotations."""
    cells = zip(function.__code__.co_freevars, function.__closure__ or ())
    return (
        *(function.__code__, Prose(function.__name__), Prose(function.__doc__)),
        [cell for name, cell in cells if name not in _OF_PYTHON],
        *(function.__defaults__, function.__kwdefaults__, vars(function)),
    )


def class_parts(kind: type) -> object:
    """Return the parts of a class to digest, except its annotations."""
    derived = _OF_PYDANTIC if "__pydantic_fields__" in vars(kind) else ()
    names = [
        (Prose(name), vars(kind)[name]) for name in names_in(vars(kind)) if name not in derived
    ]
    doc = vars(kind).get("__doc__")
    # A dataclass's generated docstring may contain the addresses of default values. Python 3.15
    # stores an object instead, which generates the docstring on first use.
    is_written = isinstance(doc, str) and not doc.startswith(f"{kind.__name__}(")
    docstring = Prose(doc) if is_written or not dataclasses.is_dataclass(kind) else Prose()
    if issubclass(kind, msgspec.Struct):  # These attributes are missing from `vars(kind)`.
        hidden = ("__struct_defaults__", "__struct_encode_fields__", "__struct_config__")
        names += ((Prose(name), getattr(kind, name)) for name in hidden)
    return type(kind), kind.__bases__, docstring, names


def annotations(code: Any) -> dict[str, Any]:
    """Return the annotations of a function or class.

    Python 3.14 evaluates them lazily, so undefined names are returned as forward references.
    """
    if sys.version_info < (3, 14):
        return inspect.get_annotations(code)
    library = importlib.import_module("annotationlib")
    return dict(library.get_annotations(code, format=library.Format.FORWARDREF))


def strings_in_annotations(hints: Iterable[Any]) -> Iterator[str]:
    for hint in hints:
        if isinstance(text := getattr(hint, "__forward_arg__", hint), str):
            yield text
        yield from strings_in_annotations(typing.get_args(hint))


def object_parts(value: Any) -> object:
    """Return the parts of an object to digest, except its class."""
    kind = type(value)
    if kind in _PARTS:
        return _PARTS[kind](value)
    if name := _name_in_library(value):
        return name
    for base in kind.__mro__:
        if of_library := _OF_LIBRARIES.get(
            f"{str(base.__module__).partition('.')[0]} {base.__name__}"
        ):
            return of_library(value)
    if isinstance(value, io.IOBase) and (value.closed or _is_log(value)):
        return None  # A top-level `with open(...) as file` leaves a closed file in a global.
    if issubclass(kind, OwnFactory):
        ignored = value.only_for_warnings
        return {name: part for name, part in vars(value).items() if name not in ignored}
    if is_own(kind.__module__):
        # Also digest the raw attributes: the class's pickling methods may omit some, and tasks
        # may obtain the object without pickling.
        return _reduced(value), object.__getstate__(value)
    if isinstance(value, PurePath):
        return str(value)
    # Also digest a wrapper's attributes, because its pickle may only name the wrapped function.
    package = str(kind.__module__).partition(".")[0]
    is_wrapper = callable(value) and package not in sys.stdlib_module_names
    return _reduced(value), getattr(value, "__dict__", None) if is_wrapper else None


def _is_log(file: io.IOBase) -> bool:
    return file.writable() and not file.readable()


def _reduced(value: Any) -> object:
    reduce = copyreg.dispatch_table.get(type(value))
    reduced: Any = reduce(value) if reduce else value.__reduce_ex__(5)
    if isinstance(reduced, str):  # Pickled by name: a C function, or a function wrapper.
        module = sys.modules.get(getattr(value, "__module__", None) or "")
        wrapped = getattr(value, "__dict__", None) if hasattr(value, "__wrapped__") else None
        is_found = module and not is_own(module.__name__) and vars(module).get(reduced) is value
        inner = () if is_found else gc.get_referents(value)
        return reduced, wrapped or module, [obj for obj in inner if _is_wrapped(obj)]
    make, arguments, state, items, pairs = (*reduced, None, None, None)[:5]
    if isinstance(value, set | frozenset) and arguments == (list(value),):
        arguments = frozenset(value)
    return make, arguments, state, tuple(items or ()), tuple(pairs or ())


def _is_wrapped(referent: Any) -> bool:
    """Return whether a C object may call this referent, as a `numpy.frompyfunc` ufunc does."""
    return callable(referent) and not isinstance(referent, type)


def _name_in_library(value: Any) -> str | None:
    """Return the name of a library's global object, such as `os.environ`, or None."""
    for stream in ("stdin", "stdout", "stderr"):  # Not cached, because programs replace them.
        if getattr(sys, stream) is value:
            return f"sys.{stream}"
    names = (_objects_in(module).get(id(value)) for module in ("sys", type(value).__module__))
    return next((name for name, obj in filter(None, names) if obj is value), None)


@functools.cache
def _objects_in(module: str) -> dict[int, tuple[str, Any]]:
    names: Iterable[tuple[str, Any]] = () if is_own(module) else vars(sys.modules[module]).items()
    return {id(value): (f"{module}.{name}", value) for name, value in list(names)}
