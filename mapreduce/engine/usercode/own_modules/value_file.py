"""The private file that brings the program's module variables to the tasks on its machine.

    file = *pickle contents offset     `offset` (8 bytes) is where the pickled `Contents` begin

The values may be secrets, so they are not in the job's spec or code, and the file is deleted when
the run ends. The program can't know which values a fresh import would give, so it writes them all.
"""

import collections
import contextlib
import functools
import io
import math
import mmap
import os
import pickle
import sys
import zlib
from collections.abc import Iterable, Mapping
from contextvars import ContextVar
from dataclasses import dataclass, field
from pathlib import Path
from types import FunctionType, ModuleType
from typing import Any, BinaryIO, Literal, NamedTuple

from dynamo.system import lookup
from mapreduce.engine.usercode.own_modules.trees import ATOMS, MAX_PARTS, Tree
from mapreduce.engine.usercode.shipping import pickling
from mapreduce.engine.usercode.shipping.ownership import is_own
from mapreduce.engine.usercode.walk import attributes_of, function_in

OFFSET_BYTES = 8
SEQUENCES = list, tuple, collections.deque
_DATABASE = "sqlite3", "Connection"

Variable = tuple[str, str]
"""The prefix and the name of a variable, such as ("cfg:Base.", "limit")."""
Kind = Literal["data", "singleton", "definition", "object", "dict", "opaque"]
"""How a task makes its own value equal to the program's.

data        replace the value if its pickle differs
singleton   keep the value if its outline is the same: classes and sentinels have an identity
definition  the same, for a function that is pickled as the name of the variable itself
object      set the attributes, so that the task keeps the object's own locks and connections
dict        set the entries of a dict that can't be pickled as a whole
opaque      fail if the outline differs, because the value can't be pickled; set a list's items
"""


class Slot(NamedTuple):
    """A variable, attribute or dict entry."""

    key: Any
    label: str
    """The slot's name in messages, such as "settings.client.timeout"."""
    value: int
    """An index into `Contents.values`. Slots that hold the same object have the same index."""
    name: str = ""
    """What the code calls the slot. For an entry, the name of its dict."""
    is_changed: bool = False
    """True if any function of the job's code assigns to the slot, or modifies its value."""
    is_named: bool = True
    """False for an attribute that the job's code does not mention."""


@dataclass
class Value:
    """A description of one of the program's objects."""

    kind: Kind
    modules: set[str]
    """The module in which the object was found. A `group` may have several."""
    outline: object
    start: int = 0
    stop: int = 0
    """The range of the object's pickle in the file. For the kind "object", that of its class."""
    digest: object = None
    checksum: int = 0
    """The result of `checksums.checksum`, which shows whether only a process id differs."""
    slots: list[Slot] = field(default_factory=list)
    keys: list[Any] | None = None
    """All attribute names or keys, or None if `slots` is not enough to rebuild the object."""
    held: list[tuple[object, ...]] = field(default_factory=list)
    """The paths to the parts that are in default arguments or closures: see `holders`."""
    group: int | None = None
    """If the object shares mutable parts with other values, the index of a dict of them all.

    Tasks replace either all of these values or none, so that the parts remain shared.
    """
    is_too_large: bool = False
    """True for a part of a cached result that was not pickled because of its size."""


class Result(NamedTuple):
    """A cached result of a function: see `cached_results`."""

    slot: Slot
    tree: Tree
    arguments: bytes
    """The pickle of the call's positional and keyword arguments."""
    indexes: range
    """The indexes of the result and its parts in `Contents.values`."""


class Contents(NamedTuple):
    """The description of all variables."""

    variables: dict[str, list[Slot]]
    """The slots of each module or class, by the prefix of their places, such as "cfg:Base."."""
    names: set[str]
    """The names that the job's code uses."""
    defined: dict[str, set[str]]
    """Those of `names` that each module or class contains, by its prefix."""
    trees: dict[Variable, Tree]
    """The trees of the variables that hold data, if `env` changes anything."""
    results: dict[Variable, dict[str, Result]]
    """The results of each cached function, by their `cached_results.key_of`."""
    path: str
    """The path of this file."""
    answers: str
    """The path of a private file for the answers of `fresh_import`."""
    values: list[Value]
    late_modules: list[str]
    """The modules that tasks would import only while they run."""
    changed_together: dict[str, set[str]]
    """For each name that the job's code changes, all names that the same block changes."""
    filled_later: set[str]
    """The names that the job's code changes outside its cached functions."""
    flags: set[str]
    """The names that the job's code may set to True or 1."""
    filled_once: set[str]
    """The names that only one block of the job's code changes."""
    env: dict[str, str | None]
    """The program's value, if any, of each variable that the job's `env` changes."""
    pid: int
    unnamed: dict[str, dict[str, Slot | None]]
    """The other variables of each module or class, by its prefix; None if they can't be sent."""
    context_values: dict[Variable, Slot]
    """The value of each `ContextVar` that has one, and the attributes of each `threading.local`."""
    closures: dict[tuple[str, int], list[Slot]]
    """The state of decorators, by the function's prefix and the index among its `wrappers`."""
    function_states: list[tuple[str, Slot]]
    """The parts of `function_state`, each with its function's prefix."""
    clients: dict[Variable, dict[str, str]]
    """The settings of the clients in the variables: see `clients`."""


def opened(path: str) -> tuple[mmap.mmap, Contents]:
    """Return the bytes of a value file, and its description."""
    with Path(path).open("rb") as file:
        content = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)
    offset = int.from_bytes(content[-OFFSET_BYTES:])
    return content, pickle.loads(content[offset:-OFFSET_BYTES])


class Sink:
    """A file that computes a digest of what is written, and passes it on to `file`, if given."""

    def __init__(self, file: BinaryIO | None = None, max_bytes: float = math.inf) -> None:
        self.is_full = False
        self._max_bytes = max_bytes
        self.digest = 0, 0
        self.error: OSError | None = None
        """An error of the `file`, which says nothing about the value that is being pickled."""
        self._file = file

    def write(self, data: Any) -> None:
        view = data.raw() if hasattr(data, "raw") else data
        if self.digest[1] + len(view) > self._max_bytes:
            self.is_full = True
            raise OverflowError
        self.digest = zlib.crc32(view, self.digest[0]), self.digest[1] + len(view)
        try:
            if self._file:
                self._file.write(view)
        except OSError as error:
            self.error = error
            raise


def entries_at(value: Any, path: Iterable[object]) -> Mapping[Any, Any]:
    """Return the attributes or entries of the part of `value` at `path`, or {} if there is none."""
    owner = part_at(value, path)
    return dict.copy(owner) if issubclass(type(owner), dict) else attributes_of(owner)


def part_at(value: Any, path: Iterable[object]) -> Any:
    """Follow attribute names and dict keys from `value`. Return None if one of them is missing."""
    for step in path:
        value = entries_at(value, ()).get(step)
    return value


def shared(index: int) -> Any:
    """Stand in for `Contents.values[index]` in a pickle. The task replaces this function."""
    raise LookupError(index)


def dump(value: Any, sink: Sink, modules: set[str], indexes: Mapping[int, int]) -> Any:
    """Pickle a value from `modules`, and return the pickler's memo.

    `indexes` maps the ids of the objects that are sent separately to their indexes.
    """

    def reduce(part: Any) -> Any:
        if part is not value and id(part) in indexes:
            return shared, (indexes[id(part)],)
        if _holds_resource(part):
            raise TypeError(f"{type(part).__name__} objects belong to one process")
        return NotImplemented

    return pickling.dump_value(value, sink, reduce, modules)


def _holds_resource(value: Any) -> bool:
    """Return whether an object that may be picklable belongs to its process, like a connection."""
    kind = type(value)
    if kind in (io.StringIO, io.BytesIO):
        return False
    return hasattr(kind, "__del__") or kind.__qualname__ == "memmap" or kind is ContextVar


def is_of_library(name: str, value: Any) -> bool:
    """Return whether a variable is that of an installed module, as after `from sys import path`."""
    if type(value) in ATOMS or issubclass(type(value), type | FunctionType | ModuleType):
        return False
    modules = (item for item in sys.modules.copy().items() if type(item[1]) is ModuleType)
    return any(vars(module).get(name) is value and not is_own(own) for own, module in modules)


def outline(value: Any) -> object:
    """Return what can be compared of a value without pickling it, and does not change with use."""
    kind = type(value)
    if kind in ATOMS:
        return repr(value)[:100] if kind is not int else value
    if issubclass(kind, type):
        return "class", value.__module__, value.__qualname__
    if kind in SEQUENCES:
        parts = (part if type(part) in ATOMS else type(part) for part in list(value)[:MAX_PARTS])
        return kind.__name__, *map(outline, parts)
    if kind is functools.partial:
        return "partial", outline(value.func), outline(value.args)
    if issubclass(kind, io.IOBase) or (kind.__module__, kind.__name__) == _DATABASE:
        return _outline_of_file(value)
    if kind.__qualname__ == "memmap":
        return "memmap", str(value.filename)
    if (function := function_in(value)) is not value:
        return kind.__name__, outline(function)
    name = value.__code__.co_qualname if kind is FunctionType else kind.__qualname__
    wrapped = attributes_of(value).get("__wrapped__")
    return name if wrapped is None else (name, outline(wrapped))


def has_outline(value: Any, of_program: object) -> bool:
    """Return whether a task's value has the outline of the program's."""
    own = outline(value)
    return own == of_program or (of_program == "file" and isinstance(own, _NamedFile))


class _NamedFile(NamedTuple):
    path: str


def _outline_of_file(value: Any) -> object:
    """Return the path of a database, or of a file that is open for reading, if that is known.

    Other files are all alike: notebooks replace the standard streams, and logs have unique names.
    """
    with contextlib.suppress(Exception):  # it may be closed, or belong to another thread
        if not issubclass(type(value), io.IOBase):
            return _NamedFile(value.execute("pragma database_list").fetchone()[2])
        if value.mode in ("r", "rb") and lookup.is_file(os.fspath(value.name)):
            return _NamedFile(os.path.realpath(value.name))
    return "file"
