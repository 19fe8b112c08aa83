"""Keeps the results of `per_process` in a process for its later runs.

A result is used again if making it would give the same: the function and its arguments have the
same fingerprint as for reuse, and its sources and contents are unchanged. Where that can't be
checked, it is made again, unless the user has said `keep=True`. Each run loads the user's classes
anew, so the objects in a result then become instances of the new classes.
"""

import contextlib
import gc
import inspect
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from datetime import date
from types import FunctionType
from typing import TYPE_CHECKING, Any, NamedTuple

from mapreduce.executor.warm import clock, contents, own_objects
from mapreduce.executor.warm.sources import Sources
from mapreduce.jobs.notes import Note
from mapreduce.jobs.specs import JobSpec
from mapreduce.reuse.code import files, watching
from mapreduce.usercode import awaiting, current
from mapreduce.usercode.isolation import processstate, randomness
from mapreduce.usercode.isolation.per_process import current_scope
from mapreduce.usercode.isolation.processstate import Changes, ProcessState

if TYPE_CHECKING:
    from mapreduce.reuse.code.reach import Reach

COMPARING_SHARE = 1 / 3
"""A result is kept only if its digest takes at most this share of the time for making it. A table
of millions of small objects is made faster than it is compared."""
SLOW_S = 2.0
"""The user is told why a result that takes this long is not kept."""


@dataclass(eq=False)
class _Kept:
    name: str
    value: Any
    bases: list["_Kept"]
    """The results that its function has used. It is dropped with any of them."""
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
    day: date = field(default_factory=date.today)
    """A library may have asked for the date, as for a table of this year's holidays."""
    instances: list[Any] | None = None
    """Its objects of `classes`. None until they are known."""
    is_in_use: bool = True
    """True if the current run has got it."""


class _New(NamedTuple):
    value: Any
    took_s: float
    """Without the time for inner results."""
    used: set[int]
    """The ids of the results that its function has asked for."""


class KeptResults:
    """`is_large` says whether this process has too much memory to keep unused results.
    `library_doubt` says why its libraries are not fit for another run, or "" if they are."""

    def __init__(self, is_large: Callable[[], bool], library_doubt: Callable[[], str]) -> None:
        self._is_large = is_large
        self._library_doubt = library_doubt
        self._kept: dict[object, _Kept] = {}
        self._lock = threading.Lock()
        self._has_loop = False
        self._passing: set[int] = set()
        """The ids of this run's results that are not kept."""
        self._notes: list[Note] = []
        self._making_s = 0.0
        """The time for making all results so far. That of an inner result counts only once."""
        self._sources = Sources()
        """Of the results of this run. One may have been made from another."""

    def __bool__(self) -> bool:
        return bool(self._kept)

    @property
    def uses_unchecked(self) -> bool:
        """True if the current run has got a result with `keep=True`."""
        return any(one.is_in_use and one.contents is None for one in self._kept.values())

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
        if keep is False or self._has_loop or inspect.iscoroutinefunction(function):
            return self._for_this_run(self._new(make, name))
        call = function, arguments, keep
        reach, seeds = _reach(call), randomness.states()
        if reach.never or (named := _named(spec, reach)) is None:
            return self._for_this_run(self._new(make, name))
        key = frozenset(reach.ingredients.items())
        if kept := self._earlier(key, reach.classes, named, seeds):
            return kept.value
        before, calls = ProcessState(), current.calls
        new = self._new(make, name)
        bases = [one for one in list(self._kept.values()) if id(one.value) in new.used]
        # A later run would lack what it has changed in the code, or has from the context.
        is_bound = calls != current.calls or _reach(call).ingredients != dict(key)
        if is_bound or new.used & self._passing:
            return self._for_this_run(new)
        has_drawn = seeds != randomness.states() or any(base.seeds for base in bases)
        settings, sources = before.changes(), self._sources.copy()
        try:
            digest = None if keep else _first_digest(new, reach, sources)
        except contents.Uncheckable as reason:
            self._notes += _advice(function, new, str(reason))
            return self._for_this_run(new)
        if new.took_s >= SLOW_S and not keep and (doubt := self._library_doubt()):
            self._notes += _advice(function, new, doubt)
        markers, drawn = _markers(reach), seeds if has_drawn else {}
        self._kept[key] = _Kept(
            name, new.value, bases, reach.classes, markers, sources, named, drawn, settings, digest
        )
        return new.value

    def take_notes(self) -> tuple[Note, ...]:
        """The advice for the user since the last call."""
        notes, self._notes = self._notes, []
        return tuple(notes)

    def _earlier(
        self, key: object, classes: list[type], named: dict[str, str], seeds: dict[str, bytes]
    ) -> _Kept | None:
        """The result of an earlier run, which is dropped if this run can't use it."""
        if (kept := self._kept.get(key)) is None:
            return None
        if not _adopt(kept, classes, named, seeds):
            self._drop(lambda one: one is kept)
            return None
        watching.open_again(kept.sources.read)
        self._sources.update(kept.sources)
        return kept

    def _for_this_run(self, new: _New) -> Any:
        self._passing.add(id(new.value))
        return new.value

    def _new(self, make: Callable[[], Any], name: str) -> _New:
        """Results of earlier runs make room first: that of this name, or in a large process all."""
        is_large = self._is_large()
        if self._drop(lambda one: not one.is_in_use and (is_large or one.name == name)):
            gc.collect()
        start = time.monotonic() - self._making_s
        with self._sources.noted(), _noting_results() as used:
            value = make()
        took_s = max(0, time.monotonic() - self._making_s - start)
        self._making_s += took_s
        return _New(value, took_s, used)

    def _drop(self, wanted: Callable[[_Kept], bool]) -> bool:
        with self._lock:
            dropped: set[_Kept] = set()
            for key, kept in list(self._kept.items()):  # bases come first, as they are older
                if wanted(kept) or dropped.intersection(kept.bases):
                    dropped.add(self._kept.pop(key))
        return bool(dropped)

    def end_run(self) -> None:
        """Drop what no later run can use. Call it while the run's code is loaded."""
        for kept in [one for one in self._kept.values() if one.is_in_use]:
            if self._has_loop or not _is_as_made(kept):  # it may belong to the loop
                kept.instances = None
            elif kept.instances is None or kept.contents is not None:
                # The search is slow, so with `keep=True` it is done only once.
                kept.instances = own_objects.instances(kept.value, kept.classes, kept.markers)
            kept.markers, kept.is_in_use = [], False
        self._drop(lambda kept: kept.instances is None)
        self._has_loop, self._sources, self._passing = False, Sources(), set()


@contextlib.contextmanager
def _noting_results() -> Iterator[set[int]]:
    """Collects the ids of the results that any thread asks for during the block."""
    used: set[int] = set()
    listeners = current_scope().listeners
    listeners.append(note := lambda value: used.add(id(value)))
    try:
        yield used
    finally:
        listeners.remove(note)


def _first_digest(new: _New, reach: "Reach", sources: Sources) -> int:
    """Raises `Uncheckable` if a later run could not tell whether the result is still right."""
    if sources.unseen:
        raise contents.Uncheckable(f"it may depend on {sources.unseen}")
    for function in reach.functions:
        if word := next(clock.readings(function), ""):
            place = f"`{word}` in {function.__qualname__}"
            raise contents.Uncheckable(f"it may depend on the clock ({place})")
    return contents.digest(new.value, reach.classes, new.took_s * COMPARING_SHARE)


def _advice(function: object, new: _New, reason: str) -> Iterator[Note]:
    if new.took_s >= SLOW_S:
        is_named = isinstance(function, FunctionType) and own_objects.is_users(function)
        name = getattr(function if is_named else type(new.value), "__qualname__", "")
        text = (
            f"{name}() took {new.took_s:.1f} s, and each action calls it again, because {reason}. "
            "If what it loads stays right and tasks only read that, load it in a function with "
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
    if kept.contents is not None and kept.day != date.today():
        return False
    twins = dict(zip(kept.classes, classes, strict=True))
    try:
        for instance in kept.instances or ():
            object.__setattr__(instance, "__class__", twins[type(instance)])
    except TypeError:  # a class in C is among its bases
        return False
    kept.classes, kept.is_in_use = classes, True
    return processstate.repeat(kept.settings)
