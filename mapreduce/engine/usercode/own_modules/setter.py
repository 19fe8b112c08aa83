"""Gives the modules that a task's process has imported the values that they have in the program.

These variables keep the task's own value:

- what the module has computed from `env`, except the parts that the program has changed;
- a value that differs from the program's only by the process id;
- a lazy client or a ready flag, which the tasks' code sets when it needs to, and the empty
  variables that the same block of code fills. A task fails if it fills a table behind a ready flag
  with other contents than the program has.

Locks, connections and other values that can't be pickled are compared only by their outline.
A variable that the job's code does not name never causes an error.
"""

import contextlib
import io
import mmap
import os
import pickle
import threading
from collections.abc import Callable, Mapping
from contextvars import ContextVar
from pathlib import Path
from types import FunctionType
from typing import Any

from mapreduce.engine.usercode.isolation.namespaces import Parts
from mapreduce.engine.usercode.own_modules import (
    env_flow,
    fresh_import,
    function_state,
    holders,
    trees,
    value_file,
)
from mapreduce.engine.usercode.own_modules.checksums import checksum
from mapreduce.engine.usercode.own_modules.env_watch import Position
from mapreduce.engine.usercode.own_modules.search import namespace, wrappers
from mapreduce.engine.usercode.own_modules.trees import ATOMS, Steps, Tree
from mapreduce.engine.usercode.own_modules.value_file import (
    Contents,
    Slot,
    Value,
    Variable,
)
from mapreduce.engine.usercode.walk import attributes_of
from mapreduce.errors import JobError

MISSING = object()


class Setter:
    """Sets all variables once, and later checks the tables that it has left to the tasks."""

    def __init__(
        self, content: mmap.mmap, contents: Contents, reads: Mapping[str, set[Position]]
    ) -> None:
        self.has_replaced_definition = False
        self._content = content
        self._contents = contents
        self._values = contents.values
        self._pids = {str(os.getpid()): str(contents.pid)}
        self._env = {name: os.environ.get(name, "") for name in contents.env}
        self._env_reads = reads
        self._from_env: set[str] = set()
        self._settled: dict[int, Any] = {}
        """The task's object for each index into `Contents.values`."""
        self._shared: dict[int, int] = {}
        """The index of each settled object to which pickles refer, by the object's id."""
        self._waiting: list[tuple[Any, Slot]] = []
        """The slots of the kind "data", which are set last because they refer to the others."""
        self._own: dict[int, Any] = {}
        """What the import has put into the slots of the kind "data", by their values' indexes."""
        self._copies: dict[int, Any] = {}
        """The program's objects from which `_set_part` takes parts, by their indexes."""
        self._empty: list[tuple[Any, Slot]] = []
        """The slots that are empty here, and that the job's code may fill."""
        self._guarded: list[tuple[Any, Slot]] = []
        """The slots of the tables that were left empty, because a ready flag guards them."""

    def set_all(self) -> None:
        contents = self._contents
        named = dict(contents.variables)
        parts = *contents.context_values, *contents.closures, *contents.function_states
        left = {*contents.unnamed, *(prefix for prefix, _ in parts)}
        # Unpickling any value may import further modules.
        while any(namespace(prefix) is not None for prefix in (*named, *left)):
            self._set_named(named)
            imported = {prefix for prefix in left if namespace(prefix) is not None}
            left -= imported
            for prefix in filter(imported.__contains__, contents.unnamed):
                self._set_unnamed(prefix, namespace(prefix), contents.unnamed[prefix])
            self._set_context_values(imported)
            self._set_closures(imported)
            self._set_function_states(imported)

    def _set_named(self, left: dict[str, list[Slot]]) -> None:
        """Set the variables of the imported modules, and remove their entries from `left`."""
        from_env: dict[Variable, Slot] = {}
        while imported := [prefix for prefix in left if namespace(prefix) is not None]:
            self._from_env = env_flow.derived(self._env, self._env_reads)
            for prefix, owner in zip(imported, list(map(namespace, imported)), strict=True):
                self._delete_variables(prefix, owner)
                for slot in left.pop(prefix):
                    if env_flow.includes(self._from_env, prefix + slot.key):
                        from_env[prefix, slot.key] = slot
                    else:
                        self._visit(owner, slot)
            self._set_postponed()
        self._merge(from_env)
        self._set_postponed()

    def _set_context_values(self, prefixes: set[str]) -> None:
        for (prefix, name), slot in self._contents.context_values.items():
            variable = attributes_of(namespace(prefix)).get(name) if prefix in prefixes else None
            box: dict[str, Any] = {}
            if type(variable) is ContextVar and self._set_if_possible(box, slot):
                variable.set(box[name])
            place = prefix + name
            is_local = isinstance(variable, threading.local) and self._takes_program_value(place)
            if is_local and self._set_if_possible(box, slot):
                vars(variable).update(box[name])

    def _set_closures(self, prefixes: set[str]) -> None:
        for (prefix, index), slots in self._contents.closures.items():
            for wrapper in wrappers(prefix)[index : index + 1] if prefix in prefixes else ():
                parts = Parts(wrapper)
                box = dict(parts)
                for slot in slots if self._takes_program_value(prefix[:-1]) else ():
                    if slot.key in box and self._set_if_possible(box, slot):
                        parts.write(slot.key, box[slot.key])

    def _set_function_states(self, prefixes: set[str]) -> None:
        for prefix, slot in self._contents.function_states:
            function = namespace(prefix) if prefix in prefixes else None
            if type(function) is not FunctionType or not self._takes_program_value(prefix[:-1]):
                continue
            owner = prefix.removesuffix("__init__.")
            if owner != prefix and any(place.startswith(owner) for place in self._from_env):
                continue  # The defaults of a dataclass's constructor are the class's attributes.
            box = function_state.parts_of(function)
            is_needed = (slot.key in box) != function_state.is_case(slot.key)
            if is_needed and self._set_if_possible(box, slot):
                function_state.put(function, slot.key, box[slot.key])

    def _takes_program_value(self, place: str) -> bool:
        """Return whether a variable takes the program's value, because `env` has not set it."""
        return not env_flow.includes(self._from_env, place)

    def _set_unnamed(self, prefix: str, owner: Any, slots: Mapping[str, Slot | None]) -> None:
        own = dict(vars(owner))
        # If tasks must load something themselves, they must not receive the flag that guards it.
        empty = {name: slot for name, slot in slots.items() if _is_empty(own.get(name))}
        outlines = [self._values[slot.value].outline for slot in empty.values() if slot]
        loads_itself = None in empty.values() and "True" in outlines
        for name, slot in slots.items():
            is_kept = loads_itself and name in empty
            if slot and not is_kept and self._takes_program_value(prefix + name):
                self._set_if_possible(owner, slot)

    def _set_if_possible(self, owner: Any, slot: Slot) -> bool:
        """Set a slot for which no job may fail, and return whether that was possible."""
        try:
            self._set_in_turn(owner, slot)
            self._set_postponed()
        except JobError:
            self._empty, self._waiting = [], []
            return False
        return slot.key in entries_of(owner)

    def _delete_variables(self, prefix: str, owner: Any) -> None:
        """Delete the variables that the program has deleted, unless `env` may have created them."""
        if prefix.partition(":")[0] in self._env_reads:
            return
        for name in (self._contents.names & vars(owner).keys()) - self._contents.defined[prefix]:
            is_code = name.startswith("__") or issubclass(type(vars(owner)[name]), trees.CODE)
            if not is_code and self._takes_program_value(prefix + name):
                put(owner, name, MISSING)

    def _merge(self, from_env: dict[Variable, Slot]) -> None:
        """Repeat the program's changes to the objects that the modules compute from `env`."""
        contents = self._contents
        differences = {
            variable: self._differences(namespace(variable[0]), slot, contents.trees[variable])
            for variable, slot in from_env.items()
            if variable in contents.trees
        }
        if not any(differences.values()):
            return
        fresh = fresh_import.trees(contents, fresh_import.of_variables, tuple(sorted(from_env)))
        for variable, found in differences.items():
            slot = from_env[variable]
            if variable in fresh:
                versions = contents.trees[variable], fresh[variable]
                self._set_changed_parts(namespace(variable[0]), slot, found, *versions)
            # Most likely, `env` has changed a constant.
            elif found and not (() in found and trees.is_constant(found[()])):
                raise conflict(slot.label, "a second import without that env, to check, failed")

    def _set_changed_parts(
        self, owner: Any, slot: Slot, differences: dict[Steps, Any], program: Tree, fresh: Tree
    ) -> None:
        for path, own in differences.items():
            if self._is_changed(slot, path, own, program.at(path), fresh.at(path)):
                self._set_part(owner, slot, path)

    def _differences(self, owner: Any, slot: Slot, program: Tree) -> dict[Steps, Any]:
        """Return the task's parts that differ, unless tasks fill them or they repeat `env`."""
        name = slot.key
        own = entries_of(owner).get(name)
        value = self._values[slot.value]
        if value.kind == "definition" or (value.kind == "opaque" and not trees.is_table(own)):
            return {}
        if id(own) in self._shared:  # a variable that does not depend on `env` has set it already
            return {}
        filled = self._contents.changed_together.keys()
        if trees.is_constant(own) and (name in filled or trees.shows_env(name, own, self._env)):
            return {}
        different = {}
        for path in trees.differences(program, trees.tree_of(own)):
            part = value_file.entries_at(own, path[:-1]).get(path[-1], MISSING) if path else own
            steps = (name, *path) if isinstance(own, dict) or not path else path
            is_filled = _is_empty(part) and filled & set(steps if _is_unset(part) else steps[-1:])
            is_plain = isinstance(part, str | int | Path)
            if not (is_filled or (is_plain and str(part) in trees.namesakes(steps[-1], self._env))):
                different[path] = part
        return different

    def _is_changed(self, slot: Slot, path: Steps, own: Any, program: Tree, fresh: Tree) -> bool:
        """Return whether a task needs the program's version of a part, instead of its `own`."""
        if own is MISSING:  # either the program has added it, or `env` has removed it
            return fresh == Tree()
        if program == fresh or checksum(own, self._pids) == program.checksum:
            return False
        if fresh == trees.tree_of(own):
            return True
        is_reordered = program.strings is not None and program.strings == fresh.strings
        if is_reordered and env_flow.uses_sets(self._from_env):  # as in `list(set(hosts))`
            return False
        return self._settle_conflict(slot, path, own, program.length == fresh.length)

    def _settle_conflict(self, slot: Slot, path: Steps, own: Any, has_same_length: bool) -> bool:
        """Return whether the program's version of a part wins, if all three versions differ.

        The cause is a clock, or that both `env` and the program have changed the part.
        """
        if trees.is_immutable(own) and not trees.is_table(own):
            return bool(path) and not trees.shows_env(path[-1], own, self._env)
        is_clients = self._is_client(self._reach(slot, path)[0]) and has_same_length
        if trees.is_table(own) and not is_clients:
            label = ".".join(map(str, [slot.label, *path]))
            raise conflict(label, "the program has changed it, or it has other items each time")
        return False

    def _reach(self, slot: Slot, path: Steps) -> tuple[Slot, Steps]:
        """Return the last slot on the path from `slot`, and the rest of the path."""
        parts = (part for part in self._values[slot.value].slots if (part.key,) == path[:1])
        return self._reach(part, path[1:]) if (part := next(parts, None)) else (slot, path)

    def _set_part(self, owner: Any, variable: Slot, path: Steps) -> None:
        slot, rest = self._reach(variable, path)
        value = self._values[slot.value]
        *steps, key = variable.key, *path
        owner = value_file.part_at(owner, steps)
        if not rest:
            self._visit(owner, slot)
        elif value.kind == "data":
            if slot.value not in self._copies:
                self._copies[slot.value] = self._data(slot, value, MISSING)
            parts = value_file.entries_at(self._copies[slot.value], rest[:-1])
            put(owner, key, parts.get(key, MISSING))
        elif value.keys is not None and rest[0] not in value.keys:
            put(owner, key, MISSING)

    def _set_postponed(self) -> None:
        while self._empty or self._waiting:
            self._fill_empty()
            while self._waiting:
                self._set(*self._waiting.pop())

    def check_tables(self) -> None:
        for owner, slot in self._guarded:
            own = entries_of(owner).get(slot.key)
            value = self._values[slot.value]
            # Strings and floats are left out, because tokens and times differ in each process.
            is_compared = type(own) is int or (
                hasattr(type(own), "__len__") and type(own) not in ATOMS
            )
            if not is_compared or _is_empty(own) or self._is_equal(value, own):
                continue
            if _contents_of(own) != _contents_of(self._copy(slot, value, own)):
                raise JobError(
                    f"{slot.label} has other contents in the program than in tasks, which fill it "
                    "anew because a flag guards it: fill it when its module is imported, or pass "
                    "the program's table to the function, as with functools.partial. If it may "
                    "differ between processes, create it in a function with @mapreduce.per_process"
                )

    def _visit(self, owner: Any, slot: Slot) -> None:
        own = entries_of(owner).get(slot.key, MISSING)
        if slot.name in self._contents.changed_together and _is_empty(own):
            self._empty.append((owner, slot))
        else:
            self._set_in_turn(owner, slot)

    def _fill_empty(self) -> None:
        """Set the empty slots, except those that the tasks fill when they create a client."""
        empty, self._empty = self._empty, []
        together = self._contents.changed_together
        slots = [slot for _, slot in empty]
        by_flags = {name for slot in filter(self._is_flag, slots) for name in together[slot.name]}
        by_clients = {
            name for slot in filter(self._is_client, slots) for name in together[slot.name]
        }
        for owner, slot in empty:
            if slot.name in by_clients:
                continue
            if slot.name not in by_flags:
                self._set_in_turn(owner, slot)
            elif (
                slot.name in self._contents.filled_once and self._values[slot.value].kind == "data"
            ):
                self._guarded.append((owner, slot))

    def _is_flag(self, slot: Slot) -> bool:
        return slot.name in self._contents.flags and self._values[slot.value].outline in ("True", 1)

    def _is_client(self, slot: Slot) -> bool:
        """Return whether the program's value belongs to its process."""
        values = self._values
        reached = [slot.value]
        for index in reached:
            if values[index].kind == "opaque" or values[index].outline == self._contents.pid:
                return True
            reached += (part.value for part in values[index].slots if part.value not in reached)
        return False

    def _set_in_turn(self, owner: Any, slot: Slot) -> None:
        if self._values[slot.value].kind == "data":
            self._own.setdefault(slot.value, entries_of(owner).get(slot.key, MISSING))
            self._waiting.append((owner, slot))
        else:
            self._set(owner, slot)

    def _set(self, owner: Any, slot: Slot) -> None:
        own = entries_of(owner).get(slot.key, MISSING)
        value = self._values[slot.value]
        if slot.value in self._settled:
            new = self._settled[slot.value]
            if value.kind == "opaque" and own is not new and not _is_unset(own):
                new = self._unsendable(slot, own)
        else:
            new = self._settled[slot.value] = self._like(slot, value, own)
        if new is own:
            return
        for path in value.held:
            old_part, new_part = value_file.part_at(own, path), value_file.part_at(new, path)
            if type(old_part) is type(new_part):
                holders.replace(old_part, new_part)
        if type(owner) is not tuple:
            put(owner, slot.key, new)
        elif checksum(new, {}) != checksum(own, {}):
            self._unsendable(slot, own)

    def _like(self, slot: Slot, value: Value, own: Any) -> Any:
        """Return the task's `own` object, changed if necessary, or a copy of the program's."""
        if value.kind == "data":
            return self._data(slot, value, own)
        is_alike = own is not MISSING and value_file.has_outline(own, value.outline)
        # Two slots that have one object here, but two in the program, must be separated.
        is_taken = id(own) in self._shared
        if value.kind in ("object", "dict"):
            return self._with_slots(slot, value, own if is_alike else MISSING, is_taken=is_taken)
        if is_alike and not is_taken:
            new = self._settled[slot.value] = own
            for item in value.slots:
                self._visit(own, item)
        elif value.kind == "definition" and type(value.outline) is str and not value.stop:
            new = own  # the file has been edited
        else:
            new = self._copy(slot, value, own)
            self.has_replaced_definition |= value.kind == "definition"
        if value.kind != "definition" and type(new) not in ATOMS:
            self._shared[id(new)] = slot.value
        return new

    def _data(self, slot: Slot, value: Value, own: Any) -> Any:
        if value.group is not None:
            if value.group not in self._settled:
                self._settled[value.group] = self._group_copies(slot, self._values[value.group])
            if slot.value in self._settled[value.group]:
                return self._settled[value.group][slot.value]
        return own if self._is_equal(value, own) else self._copy(slot, value, own)

    def _group_copies(self, slot: Slot, group: Value) -> Any:
        """Return copies of a group's values by their indexes, or none if the task's are equal."""
        own = {index: self._own[index] for index in group.keys or () if index in self._own}
        if list(own) == group.keys:
            is_equal = self._is_equal(group, own)
        else:  # the task keeps the other values in any case
            is_equal = all(self._is_equal(self._values[index], own[index]) for index in own)
        return {} if is_equal else self._copy(slot, group, own)

    def _is_equal(self, value: Value, own: Any) -> bool:
        if own is MISSING:
            return False
        sink = value_file.Sink()
        with contextlib.suppress(Exception):  # an object's own methods may raise anything
            value_file.dump(own, sink, value.modules, self._shared)
            if sink.digest == value.digest:
                return True
        return checksum(own, self._pids) == value.checksum != checksum(own, {})

    def _with_slots(self, slot: Slot, value: Value, own: Any, *, is_taken: bool) -> Any:
        if own is not MISSING and not is_taken:
            new = own
        elif value.keys is None or (value.kind == "object" and not value.stop):
            return self._unsendable(slot, own)
        else:
            kind = dict if value.kind == "dict" else self._copy(slot, value, MISSING)
            new = kind.__new__(kind)
            entries_of(new).update({} if own is MISSING else entries_of(own))
        self._settled[slot.value] = new  # the slots may refer to their owner
        self._shared[id(new)] = slot.value
        entries = entries_of(new)
        for key in entries.keys() - value.keys if value.keys is not None else ():
            del entries[key]
        for part in value.slots:
            self._visit(new, part)
        return new

    def _copy(self, slot: Slot, value: Value, own: Any) -> Any:
        if not value.stop:
            return self._unsendable(slot, own)
        try:
            pickled = io.BytesIO(self._content[value.start : value.stop])
            return _Unpickler(pickled, lambda index: self._shared_object(slot, index)).load()
        except JobError:
            raise
        except Exception as error:  # an object's own methods may raise anything
            is_client = not trees.is_table(own) and value_file.has_outline(own, value.outline)
            if own is not MISSING and (is_client or checksum(own, {}) == value.checksum):
                return own
            raise refusal(slot) from error

    def _shared_object(self, referrer: Slot, index: int) -> Any:
        if index not in self._settled:  # the task has not imported the object's module
            slot = Slot(referrer.key, referrer.label, index)
            self._settled[index] = self._like(slot, self._values[index], MISSING)
        return self._settled[index]

    def _unsendable(self, slot: Slot, own: Any) -> Any:
        """Return the task's own object if the program's isn't needed, or raise `JobError`."""
        if slot.is_changed or (not slot.is_named and own is not MISSING):
            return own
        raise refusal(slot)


class _Unpickler(pickle.Unpickler):
    def __init__(self, file: io.BytesIO, shared: Callable[[int], Any]) -> None:
        super().__init__(file)
        self._shared = shared

    def find_class(self, module: str, name: str) -> Any:
        if (module, name) == (value_file.__name__, value_file.shared.__name__):
            return self._shared
        return super().find_class(module, name)


def entries_of(owner: Any) -> Any:
    """Return the attributes, entries or items of an object, by their keys."""
    if issubclass(type(owner), type):
        return vars(owner)
    if type(owner) in value_file.SEQUENCES:
        return dict(enumerate(owner))
    return owner if issubclass(type(owner), dict) else object.__getattribute__(owner, "__dict__")


def put(owner: Any, key: Any, value: Any) -> None:
    """Set an attribute, entry or item, or delete it if `value` is `MISSING`."""
    entries = owner if type(owner) in value_file.SEQUENCES else entries_of(owner)
    if issubclass(type(owner), type):
        if value is MISSING:
            type.__delattr__(owner, key)
        else:
            type.__setattr__(owner, key, value)
    elif value is MISSING:
        entries.pop(key, None)
    else:
        entries[key] = value


def _contents_of(table: Any) -> object:
    """Summarize a table, without what differs between processes that fill it in the same way."""
    if isinstance(table, list | tuple):  # the order may be that of a set
        return sorted(checksum(item, {}) for item in table)
    if isinstance(table, dict):  # lookups add empty entries to a `defaultdict`
        return _contents_of([item for item in table.items() if not _is_empty(item[1])])
    return checksum(table, {})


def _is_unset(own: Any) -> bool:
    return own is None or own is MISSING


def _is_empty(own: Any) -> bool:
    is_plain = issubclass(type(own), int | float | str | list | dict | set | tuple)
    return _is_unset(own) or (is_plain and not own)


def conflict(label: str, reason: str) -> JobError:
    return JobError(
        f"tasks compute {label} anew from the job's env, but {reason}: keep the program's changes "
        "in a variable of their own, or read the env in a function with @mapreduce.per_process"
    )


def refusal(slot: Slot, reason: str = "can't be pickled for them") -> JobError:
    return JobError(
        f"the program has changed {slot.label}, but tasks import that module anew, and its value "
        f"{reason}: create the object in a function with @mapreduce.per_process, "
        'from settings that can be pickled, or pass runner="inline"'
    )
