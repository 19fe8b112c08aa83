"""Repeats in tasks the program's changes to its `cached_results`.

Each task starts with empty caches. So it calls the function itself, and then treats the result like
a variable that an import has created. If the job has `env`, any function may have read it, so the
result is compared with that of a call in a `fresh_import`. So is a *client*, a result that contains
something that can't be pickled, because its port or token must match its own connection.
"""

import contextlib
import functools
import mmap
import pickle
import sys
from typing import Any

from mapreduce.engine.usercode.fingerprints.values import Digests
from mapreduce.engine.usercode.own_modules import (
    cached_results,
    fresh_import,
    holders,
    trees,
    value_file,
)
from mapreduce.engine.usercode.own_modules.checksums import checksum
from mapreduce.engine.usercode.own_modules.search import namespace
from mapreduce.engine.usercode.own_modules.setter import (
    MISSING,
    Setter,
    conflict,
    entries_of,
    put,
    refusal,
)
from mapreduce.engine.usercode.own_modules.trees import Steps, Tree
from mapreduce.engine.usercode.own_modules.value_file import Contents, Slot, Value, Variable
from mapreduce.engine.usercode.shipping.ownership import is_own
from mapreduce.engine.usercode.walk import attributes_of, cache_in
from mapreduce.errors import JobError


class Caches:
    """Replaces the cached functions of which the program holds results."""

    def __init__(self, content: mmap.mmap, contents: Contents) -> None:
        self._content = content
        self._contents = contents
        self._error: JobError | None = None

    def replace_all(self) -> bool:
        """Replace the functions in the imported modules, and return whether there were any."""
        copies: dict[Any, Any] = {}
        for prefix, name in self._contents.results:
            owner = namespace(prefix)
            value: Any = attributes_of(owner).get(name)
            if (cached := cache_in(value)) is None:
                continue
            if cached not in copies:
                copies[cached] = _Replacement(self, (prefix, name), cached).cached
                slot = next(s for s in self._contents.variables[prefix] if s.key == name)
                if self._contents.values[slot.value].held:
                    holders.replace(cached, copies[cached])
            put(owner, name, copies[cached] if value is cached else type(value)(copies[cached]))
        return bool(copies)

    def raise_error(self) -> None:
        """Raise the error of a call again, because the task's code may have caught it."""
        error, self._error = self._error, None
        if error:
            raise error

    def changed(self, variable: Variable, key: str | None, own: Any) -> Any:
        """Return the task's `own` result of a call, with the program's changes."""
        if key is None or key not in self._contents.results[variable] or self._content.closed:
            return own
        try:
            return _ResultSetter(self._content, self._contents, variable, key).changed(own)
        except JobError as error:
            self._error = error
            raise

    def versions(self, variable: Variable) -> list[object]:
        """Describe a function's cached results for reuse fingerprints."""
        return [
            (key, _ResultSetter(self._content, self._contents, variable, key).version())
            for key in sorted(self._contents.results[variable])
        ]


class _Replacement:
    """The function inside `cached`, which is a task's replacement for the `original` cache."""

    __slots__ = "_caches", "_function", "_variable", "cached"

    def __init__(self, caches: Caches, variable: Variable, original: Any) -> None:
        self._caches = caches
        self._variable = variable
        self._function = original.__wrapped__
        self.cached: Any = functools.lru_cache(**original.cache_parameters())(self)
        vars(self.cached).update(vars(original), cache_clear=self.cache_clear)
        self.cached.is_cleared = False  # A task may clear the cache to renew an expired token.

    def __call__(self, /, *arguments: Any, **keywords: Any) -> Any:
        own = self._function(*arguments, **keywords)
        if self.cached.is_cleared:
            return own
        return self._caches.changed(self._variable, cached_results.key_of(arguments, keywords), own)

    def cache_clear(self) -> None:
        # The engine calls this between tasks, and the next task needs the program's results again.
        self.cached.is_cleared = is_own(sys._getframe(1).f_globals.get("__name__", ""))
        type(self.cached).cache_clear(self.cached)

    def __reduce__(self) -> tuple[Any, ...]:
        """Describe the program's results for reuse fingerprints."""
        return list, (self._caches.versions(self._variable),)


class _ResultSetter(Setter):
    """Sets the parts of one result."""

    def __init__(
        self, content: mmap.mmap, contents: Contents, variable: Variable, key: str
    ) -> None:
        super().__init__(content, contents, {})
        self._variable = variable
        self._key = key
        self._result = result = contents.results[variable][key]
        self._has_client = self._is_client(result.slot)
        self._needs_fresh = self._has_client or bool(contents.env)
        # The function's own assignments don't fill anything lazily. But any code may fill the
        # entries of a result, through a local variable.
        lazy = {name: contents.changed_together[name] for name in contents.filled_later}
        lazy = {result.slot.name: {result.slot.name}} | lazy
        self._contents = contents._replace(changed_together=lazy if self._needs_fresh else {})
        for prefix, slots in contents.variables.items():
            self._recognise(namespace(prefix), slots)

    def changed(self, own: Any) -> Any:
        """Return the task's `own` result with the program's changes."""
        slot, program = self._result.slot, self._result.tree
        owner = {slot.key: own}
        if not self._needs_fresh:
            self._visit(owner, slot)
        elif differences := self._differences(owner, slot, program):
            if (unchanged := self._fresh(1)) is not None:
                self._set_changed_parts(owner, slot, differences, program, unchanged)
            elif not self._has_client:
                raise conflict(slot.label, "a second call without that env, to check, failed")
        self._set_postponed()
        return owner[slot.key]

    def version(self) -> object:
        """Return a description of what tasks may receive from the program's result."""
        values = [self._values[index] for index in self._result.indexes]
        large = [self._digest(value) for value in values if not cached_results.is_small(value)]
        program = self._result.tree
        # Tasks keep a client's random parts. Finding them is not worth loading a large model.
        is_model = any(value.is_too_large for value in values)
        if self._has_client and program.parts and not is_model and (fresh := self._fresh(1)):
            filled = self._contents.changed_together
            empty = [Tree(), *map(trees.tree_of, (None, "", 0, 0.0))]
            return large, [
                (path, program.at(path))
                for path in trees.differences(program, fresh)
                if not (path and path[-1] in filled and fresh.at(path) in empty)
                and not self._is_random(path)
            ]
        return large, program, [value.checksum for value in values]

    def _digest(self, value: Value) -> object:
        """Digest all of a value, because its checksum may skip contents."""
        try:
            copy = self._copy(self._result.slot, value, MISSING)
            return Digests(lambda code: code.__name__).of("", copy)
        except Exception:  # an object's own methods may raise anything
            return value.digest  # This differs between programs if the value contains a set.

    def _fresh(self, number: int) -> Tree | None:
        """Describe the result of the run's first or second call in a fresh import, if it works."""
        if not self._contents.answers:  # this process is such an import
            return None
        question = self._contents.path, self._variable, number
        return fresh_import.trees(self._contents, _of_calls, *question).get(self._key)

    def _is_random(self, path: Steps) -> bool:
        first, second = self._fresh(1), self._fresh(2)
        return first is not None and second is not None and first.at(path) != second.at(path)

    def _recognise(self, owner: Any, slots: list[Slot]) -> None:
        """Record the objects that the variables hold now, because the result may share them."""
        entries = entries_of(owner) if owner is not None and slots else {}
        for slot in slots:
            own, value = entries.get(slot.key), self._values[slot.value]
            is_new = slot.value not in self._settled and type(own) not in trees.ATOMS
            if is_new and value_file.has_outline(own, value.outline):
                self._settled[slot.value] = own
                if value.kind not in ("data", "definition"):
                    self._shared[id(own)] = slot.value
                self._recognise(own, value.slots)

    def _is_equal(self, value: Value, own: Any) -> bool:
        # The checksum ignores the state of a random generator, which must differ between tasks.
        is_comparable = own is not MISSING and cached_results.is_small(value)
        is_equal = is_comparable and checksum(own, {}) == value.checksum
        return is_equal or super()._is_equal(value, own)

    def _settle_conflict(self, slot: Slot, path: Steps, own: Any, has_same_length: bool) -> bool:
        if not trees.is_table(own):
            return not self._has_client and super()._settle_conflict(slot, path, own, False)
        if self._is_client(self._reach(slot, path)[0]) or not self._contents.env:
            return False
        if has_same_length and self._is_random(path):
            return False  # as for a model's random weights
        return super()._settle_conflict(slot, path, own, has_same_length)

    def _set_part(self, owner: Any, variable: Slot, path: Steps) -> None:
        slot, _ = self._reach(variable, path)
        if self._values[slot.value].kind == "opaque" and self._values[slot.value].is_too_large:
            raise refusal(slot, "is too large to send")
        super()._set_part(owner, variable, path)

    def _unsendable(self, slot: Slot, own: Any) -> Any:
        is_attribute = slot.name == slot.key
        return super()._unsendable(slot, own) if is_attribute else own


def _of_calls(path: str, variable: Variable, _number: int) -> dict[str, Tree]:
    """Describe the results of new calls, with the program's variables, in a fresh import.

    `fresh_import` caches answers by their arguments, so another `_number` forces a new import.
    """
    content, contents = value_file.opened(path)
    contents = contents._replace(env={}, answers="")
    with contextlib.suppress(JobError):  # the function may not need that variable
        Setter(content, contents, {}).set_all()
    Caches(content, contents).replace_all()
    prefix, name = variable
    function = cache_in(attributes_of(namespace(prefix))[name]).__wrapped__
    described = {}
    for key, result in contents.results[variable].items():
        with contextlib.suppress(Exception):  # the result is then missing from the answer
            arguments, keywords = pickle.loads(result.arguments)
            described[key] = trees.tree_of(function(*arguments, **keywords))
    return described
