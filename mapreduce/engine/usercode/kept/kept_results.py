"""Keeps the results of `per_process(keep=True)` in a process for its later runs.

A result is reused while the fingerprint of the function and its arguments is the same, and
the files that it read are unchanged. Only the user can tell whether that is enough, because
any library may consult the clock, a server or `os.urandom`. Each run loads the user's classes
anew, so the objects in a reused result are converted to instances of the new classes.

A function may also change a library's state, as `jieba.load_userdict` does, and that can't be
undone. So an outdated result is recomputed in a new process.
"""

import contextlib
import gc
import inspect
import pickle
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from types import FunctionType
from typing import TYPE_CHECKING, Any, NamedTuple, NoReturn

from mapreduce.engine.plan.specs import Dependency, JobSpec
from mapreduce.engine.usercode import awaiting, current, program_arguments
from mapreduce.engine.usercode.file_use import files, watching
from mapreduce.engine.usercode.file_use.sources import Sources
from mapreduce.engine.usercode.isolation import randomness
from mapreduce.engine.usercode.isolation.per_process import current_scope
from mapreduce.engine.usercode.isolation.taskcode import LoadedOnce
from mapreduce.engine.usercode.kept import KeptFunction, own_objects
from mapreduce.engine.usercode.kept.reloads import Load, Reloads
from mapreduce.engine.usercode.settings.snapshots import Changes, ProcessState, repeat
from mapreduce.engine.usercode.settings.table import SETTINGS

if TYPE_CHECKING:
    from mapreduce.engine.usercode.fingerprints.reach import Reach

_NOT_ASKED = (
    "to keep what it loads, do that in a function with @mapreduce.per_process(keep=True), "
    "provided that the result does not go out of date and tasks don't modify it"
)
_HAS_LOOP = "the job has async functions, and the result may belong to their event loop"
_CHANGES_CODE = "it changes a global, or imports a module of yours; do either outside of it"
_HOLDS_CODE = (
    "its result holds a function, class or global that your code defines, or an instance of one "
    "of your classes that it does not mention; return only data, or mention that class in the "
    "function"
)
_HAS_SOURCES = "files that it has used change while it runs, or are too many to be checked"


@dataclass(eq=False)
class _Kept:
    """A kept result, with everything needed to check that it is still valid."""

    function: KeptFunction
    load: Load
    value: Any
    bases: list["_Kept"]
    """The other kept results that the function used. Dropping any of them drops this result."""
    classes: list[type]
    """The user's classes that the function refers to, directly or indirectly."""
    markers: list[object]
    """Objects that the function refers to and that may be sentinels, compared with `is`."""
    sources: Sources
    named: dict[str, str]
    """The process's settings, and the versions of the files and variables that the code names."""
    declared: tuple[Dependency, ...]
    """The `depends_on` option of the run that computed this result."""
    seeds: dict[str, bytes]
    """The random generators' states before the call, if the function drew random numbers."""
    settings: Changes
    """The process settings that the function changed, such as the environment or log levels."""
    has_read_arguments: bool
    instances: list[list[Any]] | None = None
    """For each of `classes`, its instances inside the result. None until they have been found.

    An instance's type can't identify its class later, because a result that shares the instance
    may have converted it.
    """
    is_in_use: bool = True
    """Whether the current run has used this result."""


class _Call(NamedTuple):
    function: Callable[..., Any]
    arguments: object
    make: Callable[[], Any]
    keep: bool | None

    @property
    def name(self) -> str:
        return f"{getattr(self.function, '__qualname__', '')}{self.arguments!r}"


class _New(NamedTuple):
    value: Any
    load: Load
    used: set[int]
    """The `id`s of the other `per_process` results that the function used."""


class KeptResults:
    """A process's cache of `per_process(keep=True)` results, which outlives a run.

    `is_large` returns whether the process uses too much memory to keep unused results.
    """

    def __init__(self, is_large: Callable[[], bool]) -> None:
        self.reloads = Reloads()
        self.is_outdated = False
        """Whether a kept result has turned out to be outdated, so the run needs a new process."""
        self._is_large = is_large
        self._kept: dict[object, _Kept] = {}
        self._lock = threading.Lock()
        self._has_loop = False
        self._passing: set[int] = set()
        """The ids of this run's results that are not kept."""
        self._making_s = 0.0
        """The total time spent computing results. Nested calls are counted only once."""
        self._sources = Sources()
        """The files behind all results of this run, since one result may depend on another."""

    def begin_run(self) -> None:
        for kept in self._kept.values():
            kept.is_in_use = False

    def result(
        self,
        spec: JobSpec,
        function: Callable[..., Any],
        arguments: object,
        make: Callable[[], Any],
        keep: bool | None,
    ) -> Any:
        """Return a valid result kept from an earlier run, or else call `make`.

        `keep` is the argument of `per_process`. Raises `LoadedOnce` if a kept result is outdated.
        """
        self._has_loop |= getattr(function, "__module__", "") == awaiting.__name__
        call = _Call(function, arguments, make, keep)
        if self._has_loop or inspect.iscoroutinefunction(function):
            return self._pass(self._new(call), _HAS_LOOP if keep else "")
        if not keep:
            return self._pass(self._new(call), _NOT_ASKED if keep is None else "")
        reach = _reach(call)
        key = _key(reach)
        named = _named(spec, reach)
        if not reach.never and (kept := self._kept.get(key)):
            if kept.is_in_use:
                self.reloads.lost(kept.load, "the job's code is loaded again for each task")
                self._drop({kept}.__contains__)
            elif reason := _adopt(kept, spec, reach.classes, named):
                self.reloads.lost(kept.load, reason)
                self._refuse()
            else:
                return self._used_again(kept)
        self._make_room(call)
        return self._make_and_keep(spec, call, reach, named)

    def _refuse(self) -> NoReturn:
        self.is_outdated = True  # set a flag too, because user code may catch the exception
        raise LoadedOnce("this process has an outdated result of per_process")

    def _make_and_keep(
        self, spec: JobSpec, call: _Call, reach: "Reach", named: dict[str, str]
    ) -> Any:
        before = ProcessState(SETTINGS)
        seeds = randomness.states()
        context_calls = current.calls
        with self._sources.noted():
            new = self._new(call)
        if reach.never:
            return self._pass(new, reach.never)
        if context_calls != current.calls:
            return self._pass(new, "it calls mapreduce.context(); give it arguments instead")
        if _key(_reach(call)) != _key(reach):
            return self._pass(new, _CHANGES_CODE)
        if new.used & self._passing:
            return self._pass(new, "it calls a per_process function whose result is not kept")

        bases = [kept for kept in list(self._kept.values()) if id(kept.value) in new.used]
        has_drawn = seeds != randomness.states() or any(base.seeds for base in bases)
        self._kept[_key(reach)] = _Kept(
            function=_described(call),
            load=new.load,
            value=new.value,
            bases=bases,
            classes=reach.classes,
            markers=_markers(reach),
            sources=self._sources.copy(),
            named=named,
            declared=spec.depends_on,
            seeds=seeds if has_drawn else {},
            settings=before.changes(),
            has_read_arguments=program_arguments.were_read,
        )
        return new.value

    def _used_again(self, kept: _Kept) -> Any:
        watching.open_again(kept.sources.read)
        program_arguments.were_read |= kept.has_read_arguments
        self._sources.update(kept.sources)
        return kept.value

    def _make_room(self, call: _Call) -> None:
        """Drop the results that this run has not used, if the process uses much memory.

        Raises `LoadedOnce` if an outdated result of the same call exists.
        """
        earlier = (kept for kept in list(self._kept.values()) if not kept.is_in_use)
        if (_described(call), call.name) in ((kept.function, kept.load.call) for kept in earlier):
            self._refuse()  # the same call has a new fingerprint, so its code or data changed
        if self._is_large() and self._drop(lambda kept: not kept.is_in_use):
            gc.collect()

    def _new(self, call: _Call) -> _New:
        start = time.monotonic() - self._making_s
        with _noting_results() as used:
            value = call.make()
        took_s = max(0, time.monotonic() - self._making_s - start)
        self._making_s += took_s
        is_named = isinstance(call.function, FunctionType) and own_objects.is_users(call.function)
        title = getattr(call.function if is_named else type(value), "__qualname__", "")
        return _New(value, Load(call.name, title, call.keep, took_s), used)

    def _pass(self, new: _New, reason: str) -> Any:
        """Return a result without keeping it. A non-empty `reason` may be shown to the user."""
        self._passing.add(id(new.value))
        self.reloads.lost(new.load, reason)
        return new.value

    def _drop(self, wanted: Callable[[_Kept], bool]) -> bool:
        with self._lock:
            dropped: set[_Kept] = set()
            # One pass is enough, because a result's `bases` were inserted before it.
            for key, kept in list(self._kept.items()):
                if wanted(kept) or dropped.intersection(kept.bases):
                    dropped.add(self._kept.pop(key))
        return bool(dropped)

    def end_run(self) -> frozenset[KeptFunction]:
        """Drop the results that no later run can use, and return the functions of the rest.

        The run's code must still be loaded.
        """
        unfit = set()
        for kept in [entry for entry in self._kept.values() if entry.is_in_use]:
            if reason := self._reason_to_drop(kept):
                self.reloads.lost(kept.load, reason)
                unfit.add(kept)
            kept.markers = []
        self._drop(unfit.__contains__)
        self._has_loop = False
        self._sources = Sources()
        self._passing = set()
        return frozenset(kept.function for kept in self._kept.values())

    def _reason_to_drop(self, kept: _Kept) -> str:
        """Return why a result can't be kept for later runs, or "" if it can."""
        if self._has_loop:
            return _HAS_LOOP
        if not kept.sources.is_current():
            return _HAS_SOURCES
        if kept.instances is None:  # the search is slow, so it is done only once
            objects = own_objects.instances(kept.value, kept.classes, kept.markers)
            if objects is None:
                return _HOLDS_CODE
            kept.instances = [[obj for obj in objects if type(obj) is cls] for cls in kept.classes]
        return ""


@contextlib.contextmanager
def _noting_results() -> Iterator[set[int]]:
    """Collect the `id`s of the `per_process` results that any thread uses during the block."""
    used: set[int] = set()
    listeners = current_scope().listeners
    listeners.append(note := lambda value: used.add(id(value)))
    try:
        yield used
    finally:
        listeners.remove(note)


def _reach(call: _Call) -> "Reach":
    """Find the code and values that a call depends on, which make up its fingerprint."""
    from mapreduce.engine.usercode.fingerprints.origins import Modules  # slow to import
    from mapreduce.engine.usercode.fingerprints.reach import Reach

    reach = Reach(Modules())
    reach.add("the call", (call.function, call.arguments))
    try:
        reach.follow_values()
    except OSError as error:  # the file of a module has gone
        reach.never = str(error)
    return reach


def _key(reach: "Reach") -> object:
    # Fingerprints ignore rate limits, but a kept client must not go on with a former one.
    limits = [pickle.dumps(part) for part in reach.objects if _is_rate_limit(part)]
    return frozenset(reach.ingredients.items()), *limits


def _is_rate_limit(value: object) -> bool:
    """Recognize the class by its name, because the engine does not import features."""
    kind = type(value)
    return kind.__name__ == "RateLimit" and str(kind.__module__).partition(".")[0] == "mapreduce"


def _described(call: _Call) -> KeptFunction:
    from mapreduce.engine.usercode.kept.uses import described  # slow to import

    return described(call.function)


def _markers(reach: "Reach") -> list[object]:
    kinds = {object, dict, list, set, *reach.classes}
    return [obj for obj in reach.objects if type(obj) in kinds]


def _named(spec: JobSpec, reach: "Reach") -> dict[str, str]:
    """Return the process's settings, and the files and variables that the code mentions.

    If a file can't be read, sets `reach.never` so that the result is not kept.
    """
    from mapreduce.engine.usercode.fingerprints import settings
    from mapreduce.engine.usercode.fingerprints.named import Files, completions, variables

    code = [*reach.paths, *reach.code_files]
    try:
        texts = [*reach.texts, *completions(reach.texts, code)]
        versions = Files(spec).mentioned(texts, code).versions
    except OSError as error:
        reach.never = str(error)
        return {}
    sent = {file.path: files.stamp(file.path) for file in spec.files if file.path in reach.texts}
    return versions | sent | variables(reach.texts, "") | settings.of_process()


def _adopt(kept: _Kept, spec: JobSpec, classes: list[type], named: dict[str, str]) -> str:
    """Prepare a kept result for use in this run. Return "", or why it must be recomputed."""
    if new := [
        dependency.name for dependency in spec.depends_on if dependency not in kept.declared
    ]:
        return f"{new[0]} of depends_on has changed"
    changed = {path for path, _ in named.items() ^ kept.named.items()}
    written = set(kept.sources.written.values())
    changed = {path for path in changed if files.absolute(path) not in written}
    if changed or not kept.sources.is_current():
        return f"{min(changed, default='a file')}, on which it depends, has changed"
    if not kept.seeds.items() <= randomness.states().items():
        return "it draws random numbers, and the job has other seeds"
    try:
        for new_class, instances in zip(classes, kept.instances or (), strict=True):
            for instance in instances:
                object.__setattr__(instance, "__class__", new_class)
    except TypeError:  # the class has a base class that is implemented in C
        return f"its result holds a {type(instance).__name__}; use a dataclass or a plain type"
    kept.classes = classes
    kept.is_in_use = True
    return "" if repeat(kept.settings) else "a task has changed one of its settings"
