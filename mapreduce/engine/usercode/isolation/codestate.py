"""Undoes what tasks change in the job's code, so that each task starts with the code as loaded.

A task can bind names (of modules, classes, functions and closures) to other objects, and it can
change the objects. `CodeState` saves the object of each name that the `walk` reaches, and a pickle
of the objects that can change. Classes and functions are not copied, so objects of the job's
classes stay valid in the next task. The state of installed packages is neither saved nor restored.

If the globals together exceed 64 MiB, no pickle is kept, so a change is undone by reloading the
whole job file. If a global can't be pickled, changes inside it are neither detected nor undone.
"""

import contextlib
import functools
import io
import sys
import threading
import weakref
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Set
from types import FunctionType, ModuleType
from typing import Any, BinaryIO, cast

from mapreduce.api import Step
from mapreduce.engine.usercode.isolation import per_process
from mapreduce.engine.usercode.isolation.installed import Installed
from mapreduce.engine.usercode.isolation.namespaces import Names, Parts
from mapreduce.engine.usercode.isolation.randomness import generators_in, is_generator
from mapreduce.engine.usercode.isolation.sharing import (
    CODE,
    PLAIN,
    Pickler,
    SavedPickle,
    Unpickler,
    is_mock,
    is_shared,
)
from mapreduce.engine.usercode.shipping.loading import Program
from mapreduce.engine.usercode.shipping.ownership import forget_modules, is_own
from mapreduce.engine.usercode.walk import Walk

KEPT_BYTES = 64 << 20
"""The size above which a snapshot is kept only as a digest, so that a change forces a reload."""
LARGE_BYTES = 64 << 10
"""A pickle of this size takes about a millisecond to compare."""

_IMMUTABLE_TYPE = 1 << 8
"""`Py_TPFLAGS_IMMUTABLETYPE`, the flag of compiled classes whose attributes can't be assigned."""
_SHARED_IF_NAMED = (
    *(type(threading.Lock()), type(threading.RLock()), threading.local),
    *(weakref.ref, weakref.WeakKeyDictionary, weakref.WeakValueDictionary, weakref.WeakSet),
)
"""Types whose objects are shared by all tasks if a variable refers to them directly.

An object that contains one, such as a queue, can't be copied, because a thread may wait on it.
"""
_OF_PROGRAM = (Program.__module__, Step.__module__, "mapreduce.dataset.")
"""The modules whose classes make up a `Program`.

Their objects skip the slow search of installed modules, which most jobs thus never need.
"""
_PYTHON_NAMES = {
    *("__annotations__", "__builtins__", "__dataclass_fields__", "__dataclass_params__"),
    *("__loader__", "__orig_bases__", "__parameters__", "__path__", "__spec__"),
    *("_member_names_", "_member_map_", "_value2member_map_", "_unhashable_values_"),
    *("_hashable_values_", "_unhashable_values_map_", "__annotate_func__", "__annotations_cache__"),
}
"""Names that Python itself sets in modules and classes."""


class CodeState(Walk):
    """A restorable snapshot of the variables and objects that a program's tasks can change."""

    def __init__(
        self,
        program: Program,
        kept_bytes: float = KEPT_BYTES,
        whole: "CodeState | None" = None,
        modules: Iterable[ModuleType] = (),
    ) -> None:
        """Take the snapshot of a program, and of all variables in `modules`.

        If these are part of a larger program, `whole` is that program's state.
        """
        super().__init__()
        self._whole = whole
        self._program = {"program": program}
        self._kept_bytes = kept_bytes
        self._modules = set() if whole else set(sys.modules)
        self._names: dict[int, Names] = {}
        """The names of each module, class or function, by the id of its namespace."""
        self._empty_attributes: list[dict[str, Any]] = []
        """The function `__dict__`s that were empty, and that `restore` empties again."""
        self.caches: list[Any] = []
        """The user's functions with `functools.cache` or `lru_cache`."""
        self._shared: dict[int, Any] = {}
        """Objects that are never copied, by id."""
        self._made = per_process.result_ids()
        self._is_complete = False
        self._changeable: list[tuple[Names, int]] = []
        """The location of each mutable object, as its namespace and its index there."""
        self._sizes: Counter[str] = Counter()
        """The pickled size of the mutable objects in bytes, by variable name."""
        self.uncopied: list[str] = []
        """The names of objects that can't be copied."""
        self._generators: list[Any] = []
        self._uncopied_generators: list[Any] = []
        self._save(self._program, {"program"})
        for module in modules:
            self._save(vars(module), None)
        for space, names in self.variables():
            self._save(cast(Any, space.entries), None if "globals" in space.named else names)
        self._saved = self._unchanged = self._pickled()
        self._is_complete = True

    @property
    def program(self) -> Program:
        """The program, whose steps may contain restored objects."""
        return self._program["program"]

    @property
    def generators(self) -> list[Any]:
        """The random number generators that the program's code can reach."""
        return self._generators + self._uncopied_generators

    @property
    def size_bytes(self) -> int:
        """The size of the pickle that `restore` compares."""
        return self._saved.size_bytes

    def restore(self) -> bool:
        """Undo the changes that tasks have made.

        Return False if a change can't be undone, so the code must be reloaded.
        """
        for names in self._names.values():
            names.restore()
        if any(self._empty_attributes):
            for attributes in self._empty_attributes:
                attributes.clear()
        for cached in self.caches:
            cached.cache_clear()
        if self._has_changed_pickle() and not self._put_copies():
            self.uncopied = list(self.largest or self._sizes)
            return False
        return True

    def values(self) -> Iterator[Any]:
        """Yield the current objects of all tracked names."""
        for names in self._names.values():
            yield from names.current()

    def rebound(self) -> Iterator[tuple[tuple[int, str], Any, Any]]:
        """Yield the place of each name that tasks have rebound, with its old and new object."""
        for space, names in self._names.items():
            yield from (((space, name), old, new) for name, old, new in names.rebound())

    def has_changed_objects(self) -> bool:
        """Return whether tasks have changed the inside of an object that can be copied."""
        return any(self._empty_attributes) or self._has_changed_pickle()

    def _has_changed_pickle(self) -> bool:
        return bool(self._changeable) and self._pickled() != self._unchanged

    def new_modules(self) -> set[str]:
        """Return the modules that tasks have imported since the last `forget_modules`."""
        return (
            sys.modules.keys() - self._modules if len(sys.modules) != len(self._modules) else set()
        )

    def forget_modules(self, kept: Callable[[], Set[str]] = set) -> None:
        """Unload the user modules that a task imported, so the next task imports them afresh.

        `kept` returns the modules that must stay loaded.
        """
        if new := self.new_modules():
            if any(map(is_own, new)):
                forget_modules(self._modules | kept())
            self._modules.update(sys.modules)

    @functools.cached_property
    def largest(self) -> tuple[str, ...]:
        """The names of the objects that take noticeably long to check: at most three."""
        sizes = self._sizes.most_common(3)
        return tuple(name for name, size in sizes if size >= max(LARGE_BYTES, sizes[0][1] / 10))

    @contextlib.contextmanager
    def on_copies(self) -> Iterator[None]:
        """Let tasks work on copies of all objects, and put the originals back at the end."""
        originals = [(names, place, names.objects[place]) for names, place in self._changeable]
        if not self._put_copies():
            self._changeable = [entry for entry in self._changeable if self._can_copy(*entry)]
            self._saved = self._unchanged = self._pickled()
            self._put_copies()
        try:
            yield
        finally:
            self.restore()
            self.forget_modules()
            for names, place, value in originals:
                names.put(place, value)

    def _put_copies(self) -> bool:
        """Replace the mutable objects by copies from the snapshot, or return False if it fails."""
        if (loaded := self._unpickled(self._saved)) is None:
            return False
        *copies, self._generators = loaded
        for (names, place), value in zip(self._changeable, copies, strict=True):
            names.put(place, value)
        if self._unchanged is self._saved:
            # Compare with the copies from now on, because a copied set may pickle in another order.
            self._unchanged = self._pickled()
        return True

    def _can_copy(self, names: Names, place: int) -> bool:
        pickled = SavedPickle(self._kept_bytes)
        Pickler(cast(BinaryIO, pickled), self._is_shared).dump([names.objects[place]])
        return self._unpickled(pickled) is not None

    def _unpickled(self, pickled: SavedPickle) -> list[Any] | None:
        """Load a pickled list. Return None if only its digest was kept, or if loading fails."""
        # Some objects can be pickled but not loaded, such as most wrappers with `__getattr__`.
        with contextlib.suppress(Exception):
            if data := pickled.data:
                return list(Unpickler(io.BytesIO(data), self._shared).load())
        return None

    def _pickled(self) -> SavedPickle:
        """Pickle the current state of all mutable objects."""
        pickled = SavedPickle(self._kept_bytes)
        objects = [names.objects[place] for names, place in self._changeable]
        with contextlib.suppress(Exception):  # A task may have stored an unpicklable object.
            Pickler(cast(BinaryIO, pickled), self._is_shared).dump([*objects, self._generators])
        return pickled

    # Finding all names ---------------------------------------------------------------------------

    def _save(self, space: dict[str, Any], wanted: Set[str] | None) -> None:
        """Track the `wanted` names of a namespace. None tracks all, even those that tasks add."""
        names = self._names.get(id(space))
        if names is None:
            names = self._names[id(space)] = Names(space, space.__setitem__, space.__delitem__)
        self._add(names, wanted)

    def _add(self, names: Names, wanted: Set[str] | None) -> None:
        for place in names.add(wanted):
            self._add_object(names, place)

    def _add_object(self, names: Names, place: int) -> None:
        name = names.names[place]
        value = names.objects[place]
        try:
            if name in _PYTHON_NAMES or self._is_constant(value):
                return
            self._sizes[name] += self._explore(value)
        except Exception:  # an object's own methods may raise any error when it is pickled
            self.uncopied.append(name)
            self._uncopied_generators += generators_in(value, self._is_foreign)
        else:
            self._changeable.append((names, place))

    def _explore(self, value: Any) -> int:
        """Pickle an object, to find the code and the random generators in it. Returns its size."""
        generators = []

        def is_shared_part(part: Any) -> bool:
            if not (shared := self._is_shared(part)) and is_generator(part):
                generators.append(part)
            return shared

        pickled = SavedPickle(self._kept_bytes)
        Pickler(cast(BinaryIO, pickled), is_shared_part).dump(value)
        self._generators += generators
        return pickled.size_bytes

    def _is_constant(self, value: Any) -> bool:
        """Return whether an object needs no copy, and enter any code in it."""
        kind = type(value)  # A proxy's `__class__` would be the class of its target.
        if kind in PLAIN:
            return True
        if kind is Step:
            return self._is_constant(tuple(vars(value).values()))
        if issubclass(kind, tuple | frozenset) and not kind.__dictoffset__:
            return all([*map(self._is_constant, value)])
        if issubclass(kind, threading.local):
            self._save(vars(value), None)
        return issubclass(kind, _SHARED_IF_NAMED) or self._is_shared(value)

    @functools.cached_property
    def _installed(self) -> Installed:
        return self._whole._installed if self._whole else Installed()

    def _is_foreign(self, value: Any) -> bool:
        """Return whether an object is of a shared type, from `per_process`, or a library's."""
        if is_shared(value) or id(value) in self._made:
            return True
        return not str(type(value).__module__).startswith(_OF_PROGRAM) and value in self._installed

    def _is_shared(self, value: Any) -> bool:
        """Return whether all tasks share an object. If it is code, enter it."""
        if id(value) in self._shared:
            return True
        if not self._is_foreign(value):
            return False
        if not self._is_complete:
            self._shared[id(value)] = value
            if issubclass(type(value), (*CODE, ModuleType)):
                self.enter(value)
        return True

    def _visit_class(self, kind: type) -> None:
        if not kind.__flags__ & _IMMUTABLE_TYPE:
            write = functools.partial(type.__setattr__, kind)
            remove = functools.partial(type.__delattr__, kind)
            names = self._names[id(kind)] = Names(vars(kind), write, remove)
            self._add(names, None)
            super()._visit_class(kind)

    def _visit_object(self, value: Any) -> None:
        if type(value) is functools._lru_cache_wrapper:
            if not is_own(value.__module__):
                return
            self.caches.append(value)
        super()._visit_object(value)

    def _visit_function(self, function: FunctionType) -> None:
        module_names = function.__globals__
        is_users = is_own(module_names.get("__name__", ""))
        if is_mock(function) or (not is_users and module_names.get(function.__name__) is function):
            return
        if function.__closure__ or function.__defaults__:
            parts = Parts(function)
            names = self._names[id(parts)] = Names(parts, parts.write, parts.remove)
            self._add(names, None)
        if function.__kwdefaults__:
            self._save(function.__kwdefaults__, None)
        if function.__dict__:
            self._save(function.__dict__, None)
        else:
            self._empty_attributes.append(function.__dict__)
        super()._visit_function(function)
