"""Keeps the results of `per_process` in a process for its later runs.

A result is used again if making it would give the same: the function and its arguments have the
same fingerprint as for reuse, and its sources and contents are unchanged. Where that can't be
checked, it is made again, unless the user has said `keep=True`. Each run loads the user's classes
anew, so the objects in a result then become instances of the new classes.
"""

import gc
import inspect
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from enum import Enum
from types import FunctionType, ModuleType
from typing import TYPE_CHECKING, Any

from mapreduce.executor.warm import clock, contents
from mapreduce.executor.warm.sources import Sources
from mapreduce.jobs.notes import Note
from mapreduce.jobs.specs import JobSpec
from mapreduce.reuse.code import files, watching
from mapreduce.usercode import awaiting, current
from mapreduce.usercode.isolation import processstate, randomness
from mapreduce.usercode.isolation.processstate import Changes, ProcessState
from mapreduce.usercode.shipping.ownership import is_own

if TYPE_CHECKING:
    from mapreduce.reuse.code.reach import Reach

COMPARING_SHARE = 1 / 3
"""A result is kept only if its digest takes at most this share of the time for making it. A table
of millions of small objects is made faster than it is compared."""
SLOW_S = 2.0
"""The user is told why a result that takes this long is not kept."""


@dataclass
class _Kept:
    name: str
    value: Any
    classes: list[type]
    """The user's classes that its function reaches."""
    markers: list[object]
    """The objects that its function reaches, and that the code may compare with `is`."""
    sources: Sources
    named: dict[str, str]
    """The versions of the files and variables that its function names, and may have read."""
    seeds: dict[str, bytes]
    """The states of the random generators, if it has drawn numbers."""
    settings: Changes
    """What its function has changed in the process, such as a variable or the level of logs."""
    contents: int | None
    """Its digest when it was new. None with `keep=True`."""
    instances: list[Any] | None = None
    """Its objects of `classes`. None until they are known."""
    is_in_use: bool = True
    """True if the current run has got it."""


class KeptResults:
    """`is_large` says whether this process has too much memory to keep unused results."""

    def __init__(self, is_large: Callable[[], bool]) -> None:
        self._is_large = is_large
        self._kept: dict[object, _Kept] = {}
        self._lock = threading.Lock()
        self._has_loop = False
        self._notes: list[Note] = []
        self._making_s = 0.0
        """The time for making all results so far. That of an inner result counts only once."""
        self._sources = Sources()
        """Of the results of this run. One may have been made from another."""

    def __bool__(self) -> bool:
        return bool(self._kept)

    def result(
        self,
        spec: JobSpec,
        function: Callable[..., Any],
        arguments: object,
        make: Callable[[], Any],
        keep: bool | None,
    ) -> Any:
        """The result of an earlier run, or else that of `make`. `keep` is as for `per_process`."""
        self._has_loop |= getattr(function, "__module__", "") == awaiting.__name__
        name = f"{getattr(function, '__qualname__', '')}{arguments!r}"
        if keep is False:
            self._sources.unseen = "a function with keep=False"
        if keep is False or self._has_loop or inspect.iscoroutinefunction(function):
            return self._new(make, name)[0]
        call = function, arguments, keep
        reach, seeds = _reach(call), randomness.states()
        if reach.never or (named := _named(spec, reach)) is None:
            return self._new(make, name)[0]
        key = frozenset(reach.ingredients.items())
        with self._lock:
            kept = self._kept.pop(key, None)
        if kept is not None and _adopt(kept, reach.classes, named, seeds):
            watching.open_again(kept.sources.read)
            self._sources.update(kept.sources)
            self._kept[key] = kept
            return kept.value
        del kept  # its memory is needed now
        before, calls = ProcessState(), current.calls
        value, took_s = self._new(make, name)
        # A later run would lack what it has changed in the code, or has from the context.
        if calls != current.calls or _reach(call).ingredients != dict(key):
            return value
        drawn, settings = {} if seeds == randomness.states() else seeds, before.changes()
        sources = self._sources.copy()
        try:
            digest = None if keep else _first_digest(value, reach, sources, took_s)
        except contents.Uncheckable as reason:
            self._notes += _advice(function, value, took_s, str(reason))
            return value
        self._kept[key] = _Kept(
            name, value, reach.classes, _markers(reach), sources, named, drawn, settings, digest
        )
        return value

    def take_notes(self) -> tuple[Note, ...]:
        """The advice for the user since the last call."""
        notes, self._notes = self._notes, []
        return tuple(notes)

    def _new(self, make: Callable[[], Any], name: str) -> tuple[Any, float]:
        """A new result and its own seconds. Results of earlier runs make room first: that of this
        name, or in a large process all."""
        is_large = self._is_large()
        if self._drop(lambda one: not one.is_in_use and (is_large or one.name == name)):
            gc.collect()
        start = time.monotonic() - self._making_s
        with self._sources.noted():
            value = make()
        took_s = max(0, time.monotonic() - self._making_s - start)
        self._making_s += took_s
        return value, took_s

    def _drop(self, wanted: Callable[[_Kept], bool]) -> bool:
        with self._lock:
            keys = [key for key, kept in self._kept.items() if wanted(kept)]
            for key in keys:
                del self._kept[key]
        return bool(keys)

    def end_run(self) -> None:
        """Drop what no later run can use. Call it while the run's code is loaded."""
        for kept in [one for one in self._kept.values() if one.is_in_use]:
            if self._has_loop or not _is_as_made(kept):  # it may belong to the loop
                kept.instances = None
            elif kept.instances is None or kept.contents is not None:
                kept.instances = _instances(kept)  # slow, so with `keep=True` only once
            kept.markers, kept.is_in_use = [], False
        self._drop(lambda kept: kept.instances is None)
        self._has_loop, self._sources = False, Sources()


def _first_digest(value: Any, reach: "Reach", sources: Sources, took_s: float) -> int:
    """Raises `Uncheckable` if a later run could not tell whether the result is still right."""
    if sources.unseen:
        raise contents.Uncheckable(f"it may depend on {sources.unseen}")
    for function in reach.functions:
        if word := next(clock.readings(function), ""):
            place = f"`{word}` in {function.__qualname__}"
            raise contents.Uncheckable(f"it may depend on the clock ({place})")
    return contents.digest(value, reach.classes, took_s * COMPARING_SHARE)


def _advice(function: object, value: Any, took_s: float, reason: str) -> Iterator[Note]:
    if took_s >= SLOW_S:
        is_named = isinstance(function, FunctionType) and _is_users(function)
        name = getattr(function if is_named else type(value), "__qualname__", "")
        text = (
            f"{name}() took {took_s:.1f} s, and each action calls it again, because {reason}. If "
            "what it loads stays right and tasks only read that, load it in a function with "
            "@mapreduce.per_process(keep=True)."
        )
        yield Note(topic="reload", subject=name, text=text)


def _is_as_made(kept: _Kept) -> bool:
    if not kept.sources.is_current():
        return False
    try:
        return kept.contents is None or kept.contents == contents.digest(kept.value, kept.classes)
    except contents.Uncheckable:
        return False


def _reach(call: object) -> "Reach":
    from mapreduce.reuse.code.origins import Modules  # slow to import
    from mapreduce.reuse.code.reach import Reach

    reach = Reach(Modules())
    reach.add("the call", call)
    try:
        reach.follow_values()
    except OSError as error:  # the file of a module has gone
        reach.never = str(error)
    return reach


def _markers(reach: "Reach") -> list[object]:
    kinds = {object, dict, list, set, *reach.classes}
    return [one for one in reach.objects if type(one) in kinds]


def _named(spec: JobSpec, reach: "Reach") -> dict[str, str] | None:
    from mapreduce.reuse.code.named import Files, completions, variables

    code = [*reach.paths, *reach.code_files]
    try:
        found = Files(spec).versions([*reach.texts, *completions(reach.texts, code)], code)
    except OSError:
        return None
    sent = {one.path: files.stamp(one.path) for one in spec.files if one.path in reach.texts}
    return found | sent | variables(reach.texts, "")


def _adopt(
    kept: _Kept, classes: list[type], named: dict[str, str], seeds: dict[str, bytes]
) -> bool:
    """Make a result one of this run. Returns False if it has to be made again."""
    changed = {path for path, _ in named.items() ^ kept.named.items()}
    if kept.is_in_use or set(map(files.absolute, changed)) - kept.sources.written:
        return False
    if not (kept.seeds.items() <= seeds.items() and kept.sources.is_current()):
        return False
    twins = dict(zip(kept.classes, classes, strict=True))
    try:
        for instance in kept.instances or ():
            object.__setattr__(instance, "__class__", twins[type(instance)])
    except TypeError:  # a class in C is among its bases
        return False
    kept.classes, kept.is_in_use = classes, True
    return processstate.repeat(kept.settings)


def _instances(kept: _Kept) -> list[Any] | None:
    """The objects of the user's classes in a result. None if it has more of this run's code, which
    a later run would not recognise: a class itself, a function, or a constant."""
    found: list[Any] = []
    references = Counter[type]()
    markers = set(map(id, kept.markers))
    for level in _levels(kept.value):
        kinds = set(map(type, level))
        own = {kind for kind in kinds if _is_users(kind)}
        if not own.issubset(kept.classes) or any(issubclass(kind, Enum) for kind in own):
            return None
        if markers and not markers.isdisjoint(map(id, level)):
            return None
        if any(issubclass(kind, _CODE) for kind in kinds):
            references.update(one for one in level if issubclass(type(one), _CODE))
        found += (one for one in level if type(one) in own) if own else ()
    instances = list({id(one): one for one in found}.values())
    references.subtract(map(type, instances))  # each refers to its class
    return None if any(_is_users(code) for code in +references) else instances


_CODE = (type, FunctionType, ModuleType)


def _is_users(code: Any) -> bool:
    from mapreduce.reuse.code import origins

    if isinstance(code, type):
        module = str(code.__module__)  # pybind11 names one that does not exist
        return module != "pybind11_builtins" and not origins.is_of_library(code) and is_own(module)
    return origins.is_users(vars(code) if isinstance(code, ModuleType) else code.__globals__)


def _levels(value: Any) -> Iterator[list[Any]]:
    """An object, those that it refers to, and so on. Code is not entered, but its closure is."""
    seen: set[int] = set()
    level = [value]
    while level:
        yield level
        new = {id(one): one for one in filter(_may_refer, level) if id(one) not in seen}
        seen.update(new)
        level = gc.get_referents(*(one for one in new.values() if not issubclass(type(one), _CODE)))
        for one in new.values():
            if type(one) is FunctionType:
                level += one.__closure__ or ()
            elif type(one).__name__ == "ndarray" and one.dtype.hasobject:
                level += one.ravel().tolist()  # numpy hides them from the collector


def _may_refer(value: Any) -> bool:
    return gc.is_tracked(value) or type(value).__name__ in ("dict", "tuple", "ndarray")
