"""Writes the program's module variables to a `value_file`.

The variables that the job's code names are written whatever their size. Code may also find a
variable without its name, as with `getattr`, so the others are written too if they are small.
"""

import abc
import argparse
import contextvars
import functools
import math
import os
import pickle
import threading
import typing
from collections import defaultdict, deque
from collections.abc import Container, Iterable, Mapping, Sized
from types import FunctionType, SimpleNamespace
from typing import Any, BinaryIO

from mapreduce.engine.usercode.isolation.namespaces import Parts
from mapreduce.engine.usercode.own_modules import (
    cached_results,
    clients,
    collector,
    function_state,
    holders,
    trees,
    value_file,
)
from mapreduce.engine.usercode.own_modules.cached_results import SMALL_BYTES
from mapreduce.engine.usercode.own_modules.checksums import checksum
from mapreduce.engine.usercode.own_modules.search import Search, comes_with_use, wrappers
from mapreduce.engine.usercode.own_modules.trees import ATOMS, MAX_DEPTH, MAX_PARTS
from mapreduce.engine.usercode.own_modules.value_file import (
    OFFSET_BYTES,
    Contents,
    Kind,
    Result,
    Sink,
    Slot,
    Value,
)
from mapreduce.engine.usercode.shipping.ownership import is_own
from mapreduce.engine.usercode.walk import attributes_of, function_in

_PLAIN_BASES = {abc.ABC, typing.Generic, SimpleNamespace, *argparse.Namespace.__mro__}
_LOCKS = type(threading.Lock()), type(threading.RLock())
_OWN_PICKLING = "__reduce__", "__reduce_ex__", "__getstate__", "__new__", "__del__"


def write(
    file: BinaryIO, path: str, search: Search, env: dict[str, str | None], answers: str
) -> set[str]:
    """Write the variables that `search` finds, and return their modules. See `Contents.env`."""
    found = {}
    calls: dict[int, list[cached_results.Call]] = {}
    for place, value in search.values():
        found[place] = value, checksum(value, {}, search.enter)
        if id(value) not in calls:
            calls[id(value)] = cached_results.calls_of(value)
            for call in calls[id(value)]:
                checksum(call.result, {}, search.enter)
    writer = _Writer(file, search)
    namespaces = search.namespaces()
    variables: dict[str, list[Slot]] = {prefix: [] for prefix in namespaces}
    variable_trees = {}
    caches = {}
    client_settings = {}
    for place, (value, total) in found.items():
        name = place.partition(":")[2].rpartition(".")[2]
        prefix = place.removesuffix(name)
        if prefix not in namespaces or value_file.is_of_library(name, value):
            continue
        slot = writer.slot(name, place, value, total=total)
        variables[prefix].append(slot)
        settings = clients.settings_in(value).items()
        if fixed := {key: text for key, text in settings if writer.needs_setting(key)}:
            client_settings[prefix, name] = fixed
        if calls[id(value)]:
            caches[prefix, name] = value
        has_data = trees.is_table(value) or trees.is_constant(value)
        if env and (has_data or trees.parts_of(value) is not None):
            variable_trees[prefix, name] = trees.tree_of(value)
    writer.write_pickles()
    writer.write_groups()
    places = {id(value): prefix + name for (prefix, name), value in caches.items()}
    results = {key: writer.write_results(place, calls[key]) for key, place in places.items()}
    unnamed, context_values = _write_unnamed(writer, search, found)
    closures = {
        (prefix, index): writer.write_closure(prefix, wrapper)
        for prefix in search.decorated()
        for index, wrapper in enumerate(wrappers(prefix))
    }
    function_states = [
        (prefix, part)
        for prefix, label, value in search.function_states()
        if (part := writer.write_function_state(label, prefix, value))
    ]
    offset = file.tell()
    contents = Contents(
        variables=variables,
        names=search.names,
        defined={key: search.names & vars(owner).keys() for key, owner in namespaces.items()},
        trees=variable_trees,
        results={variable: results[id(value)] for variable, value in caches.items()},
        path=path,
        answers=answers,
        values=writer.values,
        late_modules=sorted(search.late_modules),
        changed_together=search.changed_together(),
        filled_later=search.changed_outside(map(cached_results.code_of, caches.values())),
        flags=search.flags(),
        filled_once=search.filled_once(),
        env=env,
        pid=os.getpid(),
        unnamed=unnamed,
        context_values=context_values,
        closures=closures,
        function_states=function_states,
        clients=client_settings,
    )
    pickle.dump(contents, file)
    file.write(offset.to_bytes(OFFSET_BYTES))
    return {place.partition(":")[0] for place in found}


def _write_unnamed(
    writer: "_Writer", search: Search, named: Container[str]
) -> tuple[dict[str, dict[str, Slot | None]], dict[value_file.Variable, Slot]]:
    """Write and return the `unnamed` and `context_values` of `Contents`."""
    unnamed: dict[str, dict[str, Slot | None]] = defaultdict(dict)
    context_values = {}
    for prefix, name, value in search.all_variables():
        if type(value) is contextvars.ContextVar:
            for current in [value.get()] if value in contextvars.copy_context() else ():
                if optional := writer.write_optional(name, prefix + name, current, math.inf):
                    context_values[prefix, name] = optional
        elif issubclass(type(value), threading.local):
            # What the job's code assigns belongs to one thread, and may come from `env`.
            given = {key: part for key, part in vars(value).items() if key not in writer.changed}
            if optional := writer.write_optional(name, prefix + name, given, SMALL_BYTES):
                context_values[prefix, name] = optional
        elif prefix + name not in named and not value_file.is_of_library(name, value):
            unnamed[prefix][name] = writer.write_optional(name, prefix + name, value, SMALL_BYTES)
    return unnamed, context_values


class _Writer:
    """Describes objects, and writes their pickles."""

    def __init__(self, file: BinaryIO, search: Search) -> None:
        self.values: list[Value] = []
        self._file = file
        self._names = search.names
        self._held = search.held
        self.changed = search.assigned()
        self._objects: list[Any] = []
        """The objects that `values` describe. Keeping them prevents the reuse of their ids."""
        self._indexes: dict[int, int] = {}
        self._shared: dict[int, int] = {}
        """The `_indexes` of the objects to which pickles refer, instead of containing a copy."""
        self._waiting: deque[tuple[int, str, int]] = deque()
        """The index, place and depth of each value of the kind "data" that is not written yet."""
        self._containing: dict[int, int] = {}
        """The index of a value whose pickle contains a mutable object, by the object's id."""
        self._pickled: list[Any] = []
        """Those mutable objects. Keeping them prevents the reuse of their ids."""
        self._groups: dict[int, frozenset[int]] = {}
        """For each index, those of all values that share mutable objects with that value."""
        self._free_bytes = math.inf
        """How many more bytes the pickles may take."""
        self._default_slots: dict[int, Slot] = {}
        """The slots of default arguments, by the ids of their values. Most defaults repeat."""

    def slot(
        self, key: Any, place: str, value: Any, depth: int = 0, *, name: str = "", total: int = 0
    ) -> Slot:
        """Describe a slot. `name` is what the code calls it, by default its `key`.

        `total` is the value's checksum, if that is known.
        """
        name = name or key
        index = None if type(value) in ATOMS else self._indexes.get(id(value))
        if index is None:
            index = self._add(value, place, depth, total)
        flags = name in self.changed, name in self._names
        return Slot(key, place.replace(":", ".", 1), index, name, *flags)

    def _add(self, value: Any, place: str, depth: int, total: int) -> int:
        index = len(self.values)
        kind = _kind_of(value, place, depth)
        described = Value(kind, {place.partition(":")[0]}, value_file.outline(value))
        parts = holders.parts_of(value) if self._held else {}
        described.held = [path for path, part in parts.items() if id(part) in self._held]
        self.values.append(described)
        self._objects.append(value)
        if kind != "definition":
            self._indexes[id(value)] = index
        if kind in ("singleton", "object"):
            self._shared[id(value)] = index
        if kind == "data":
            described.checksum = total or checksum(value, {})
            self._waiting.append((index, place, depth))
        elif kind == "object":
            self._write_pickle(described, type(value), {})
            described.keys = list(attributes_of(value))
            self._add_attributes(described, value, place, depth, described.keys)
        elif kind == "singleton":
            self._write_pickle(described, value, {})
        elif type(value) is FunctionType and value.__globals__.get("__name__") == "__main__":
            self._write_pickle(described, _unnamed(value), {})
        return index

    def write_pickles(self) -> None:
        """Pickle the values of the kind "data", and give another kind to those that refuse."""
        while self._waiting:
            index, place, depth = self._waiting.popleft()
            described = self.values[index]
            value = self._objects[index]
            if (memo := self._write_pickle(described, value, self._shared)) is not None:
                self._join_groups(index, _mutable_in(memo))
                continue
            self._shared[id(value)] = index
            described.kind = "opaque"
            if depth >= MAX_DEPTH:
                continue
            is_dict = issubclass(type(value), dict)
            if is_dict and trees.has_plain_keys(value):
                described.kind = "dict"
                described.keys = list(dict.keys(value))
                self._add_entries(described, value, place, depth)
            elif type(value) in value_file.SEQUENCES and len(value) <= MAX_PARTS:
                self._add_entries(described, value, place, depth)
            elif is_own(type(value).__module__) and not is_dict and attributes_of(value):
                # The other attributes belong to a base class from a library, and change with use.
                described.kind = "object"
                named = sorted(attributes_of(value).keys() & self._names)
                self._add_attributes(described, value, place, depth, named)

    def _join_groups(self, index: int, parts: dict[int, Any]) -> None:
        """Join a value's group with those of the values that contain any of its mutable `parts`."""
        for key in parts.keys() & self._shared.keys():
            del parts[key]
        self._pickled.append(parts)
        indexes = {self._containing[key] for key in parts.keys() & self._containing.keys()}
        self._containing.update(dict.fromkeys(parts, index))
        if indexes:
            group = frozenset([index]).union(*(self._groups.get(i, [i]) for i in indexes))
            self._groups.update(dict.fromkeys(group, group))

    def write_groups(self) -> None:
        """Pickle each group of values as a whole, because separate pickles would share nothing."""
        for group in set(self._groups.values()):
            members = {index: self._objects[index] for index in sorted(group)}
            modules = {module for index in group for module in self.values[index].modules}
            described = Value("data", modules, None, keys=list(members))
            described.checksum = checksum(members, {})
            self._write_pickle(described, members, self._shared)
            for index in group:
                self.values[index].group = len(self.values)
            self.values.append(described)
            self._objects.append(members)

    def write_results(self, place: str, calls: list[cached_results.Call]) -> dict[str, Result]:
        """Write the results of a cached function, after all variables.

        A task sets each result separately, so nothing else may refer to a result's parts.
        """
        self._free_bytes = min(self._free_bytes, cached_results.MAX_BYTES)
        indexes, shared = self._indexes, self._shared
        name = place.replace(":", ".").rpartition(".")[2]
        results = {}
        for call in calls:
            self._indexes, self._shared = dict(indexes), dict(shared)
            self._containing, self._groups = {}, {}
            first = len(self.values)
            slot = self.slot("", f"{place}()", call.result, name=name)
            self.write_pickles()
            self.write_groups()
            parts = range(first, len(self.values))
            results[call.key] = Result(slot, trees.tree_of(call.result), call.arguments, parts)
        self._indexes, self._shared = indexes, shared
        return results

    def write_optional(self, name: str, place: str, value: Any, max_bytes: float) -> Slot | None:
        """Write a value that a task may fail to set, or return None if it can't be sent."""
        try:
            # A large array or table may copy all its data before the pickler writes any.
            if hasattr(type(value), "shape") and math.prod(value.shape) > max_bytes:
                return None
            value_file.dump(value, Sink(None, max_bytes), {place.partition(":")[0]}, self._shared)
        except Exception:  # an object's own methods may raise anything
            return None
        self._free_bytes = math.inf
        self._containing, self._groups = {}, {}
        slot = self.slot(name, place, value)
        self.write_pickles()
        return slot

    def write_function_state(self, label: str, prefix: str, value: Any) -> Slot | None:
        """Write a part of a function's state. A case that can't be sent fails if it is called."""
        if slot := self._default_slots.get(id(value)):
            return slot._replace(key=label, name=label)
        slot = self.write_optional(label, prefix + label, value, math.inf)
        if slot and type(value) in ATOMS:
            self._default_slots[id(value)] = slot
        if slot or not function_state.is_case(label):
            return slot
        refusing = functools.partial(function_state.refuse, prefix[:-1], value[0].__qualname__)
        return self.write_optional(label, prefix + label, (value[0], refusing), math.inf)

    def write_closure(self, prefix: str, wrapper: FunctionType) -> list[Slot]:
        """Write all data in a closure, or none, because a flag may guard an unpicklable part."""
        slots = [
            self.write_optional(name, prefix + name, value, SMALL_BYTES)
            for name, value in Parts(wrapper).items()
            if not (name == "__defaults__" or callable(value) or type(value) in _LOCKS)
        ]
        return [] if None in slots else list(filter(None, slots))

    def needs_setting(self, key: str) -> bool:
        """Return whether the job's code uses a client, but doesn't change this setting itself."""
        *clients, setting = key.partition("[")[0].split(".")[1:]
        is_configured = setting == "bind" and "configure" in self._names
        return self._names.issuperset(clients) and not is_configured and setting not in self.changed

    def _add_attributes(
        self, described: Value, owner: Any, place: str, depth: int, names: Iterable[str]
    ) -> None:
        attributes = attributes_of(owner)
        described.slots = [
            self.slot(name, f"{place}.{name}", attributes[name], depth + 1)
            for name in names
            if not comes_with_use(owner, name, attributes[name])
        ]

    def _add_entries(self, described: Value, owner: Any, place: str, depth: int) -> None:
        name = place.partition("[")[0].replace(":", ".").rpartition(".")[2].removesuffix("()")
        entries = list(dict.items(owner) if issubclass(type(owner), dict) else enumerate(owner))
        for key, entry in entries:
            slot = self.slot(key, f"{place}[{key!r}]", entry, depth + 1, name=name)
            # A lookup in a `defaultdict` creates the task's own lock or client.
            if issubclass(type(owner), defaultdict) and not issubclass(type(entry), Sized):
                slot = slot._replace(is_changed=True)
            described.slots.append(slot)

    def _write_pickle(self, described: Value, value: Any, shared: Mapping[int, int]) -> Any:
        """Append a pickle to the file. Return its memo, or None if the value can't be pickled."""
        start = self._file.tell()
        sink = Sink(self._file, max(self._free_bytes, SMALL_BYTES))
        try:
            memo = value_file.dump(value, sink, described.modules, shared)
        except Exception:  # an object's own methods may raise anything
            if sink.error:
                raise
            described.is_too_large = sink.is_full
            self._file.seek(start)
            self._file.truncate()
            return None
        described.start = start
        described.stop = self._file.tell()
        described.digest = sink.digest
        self._free_bytes -= described.stop - start
        return memo


def _mutable_in(memo: Any) -> dict[int, Any]:
    with collector.paused():  # the copy has a new tuple for each object
        entries = memo.copy()
        samples = {type(part): part for _, part in entries.values()}
        kinds = {kind for kind, sample in samples.items() if not trees.is_immutable(sample)}
        return {key: part for key, (_, part) in entries.items() if type(part) in kinds}


def _kind_of(value: Any, place: str, depth: int) -> Kind:
    if type(value) is object or issubclass(type(value), type):
        return "singleton"
    if _is_defined_at(place, value):
        return "definition"
    return "object" if depth < MAX_DEPTH and _is_plain_object(value) else "data"


def _is_defined_at(place: str, value: Any) -> bool:
    """Return whether a value is a function, or a wrapper of one, with the name of its place."""
    function = function_in(value)
    names = attributes_of(function)
    if type(function) is FunctionType:
        names = {"__module__": function.__module__, "__qualname__": function.__qualname__}
    return f"{names.get('__module__')}:{names.get('__qualname__')}" == place


def _unnamed(function: FunctionType) -> FunctionType:
    """Return a copy of a function, which is pickled by value although it has a variable's name."""
    parts = function.__name__, function.__defaults__, function.__closure__
    copy = FunctionType(function.__code__, function.__globals__, *parts)
    copy.__kwdefaults__ = function.__kwdefaults__
    vars(copy).update(vars(function))
    return copy


def _is_plain_object(value: Any) -> bool:
    """Return whether an object of the user's class, or a namespace, is only its attributes."""
    kind = type(value)
    own = [base for base in kind.__mro__ if base not in _PLAIN_BASES]
    if not kind.__dictoffset__ or not all(is_own(base.__module__) for base in own):
        return False
    if any(vars(base).get(name) for base in own for name in (*_OWN_PICKLING, "__slots__")):
        return False
    return len(attributes_of(value)) <= MAX_PARTS
