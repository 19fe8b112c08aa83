"""`per_process`: objects that all tasks of a run in one process share, such as models.

The results are kept here, in the `Scope` of the run, and not in the decorated function. So
task isolation does not reset them, and they are never pickled with the job's code.
"""

import contextlib
import functools
import gc
import inspect
import os
import sys
import threading
import weakref
from collections.abc import Awaitable, Callable, Hashable, Iterator, Set
from types import FunctionType, ModuleType
from typing import Any, ParamSpec, TypeVar, overload

from mapreduce.engine.usercode.isolation.referents import levels_below
from mapreduce.errors import JobError, place_of

P = ParamSpec("P")
T = TypeVar("T")

_MISSING: Any = object()
_DEFINITIONS = (type, FunctionType)


@overload
def per_process(function: Callable[P, T], *, keep: bool | None = None) -> Callable[P, T]: ...
@overload
def per_process(*, keep: bool | None = None) -> Callable[[Callable[P, T]], Callable[P, T]]: ...
def per_process(function: Any = _MISSING, *, keep: bool | None = None) -> Any:
    """Cache a function's result for all tasks in a process, such as a model or a connection.

    The function runs once per process of a run for each set of arguments, which must be
    hashable. Later calls from any task or thread return the same object until the run ends.
    Changes that tasks make to the object are not undone. Errors are not cached, so the next
    call tries again. Outside of a run, a result lives as long as the function.

    Even with `keep=True`, a result is not kept for later runs in these cases:

    - The function calls `mapreduce.context()`, changes a global variable, or imports one of your
      modules that was not imported before.
    - The function accesses more than 20,000 paths, or uses another result that is not kept.
    - The result refers to a function, class, mutable global or enum member that your code
      defines, because each run loads your code again.
    - The result contains an instance of one of your classes, and the function does not mention
      that class, as is typical of `pickle.load`. Add `assert isinstance(model, Model)`.
    - On Python 3.11, the result contains a `namedtuple` that is defined in the main program.
    - A task failed or was interrupted in the process, or other work needs its memory or GPU.
    - The job uses async functions, input or output URLs, `requirements`, your own compiled
      modules, or its own version of an installed package.

    Args:
        function: The function to decorate. It may be `async`.
        keep: If True, the program's later runs with the "local" runner reuse the result, as
            long as the function and the values and files that it uses are unchanged. By
            default, a note suggests this when a slow function runs again. False hides the note.

    >>> @per_process
    ... def squares(count):
    ...     print("computing")
    ...     return {number: number * number for number in range(count)}
    >>> squares(10)[3], squares(count=10)[4]
    computing
    (9, 16)
    """
    if not isinstance(keep, bool | None):
        raise JobError(
            f"the `keep` argument of per_process must be True, False or None, not {keep!r}"
        )
    if function is _MISSING:
        return functools.partial(per_process, keep=keep)
    _check(function)

    # These wrappers are pickled by value with the user's code. They refer only to this module's
    # functions, so that its state is not pickled with them.
    def call(*args: Any, **kwargs: Any) -> Any:
        return _result(function, args, kwargs, keep).value

    async def awaited(*args: Any, **kwargs: Any) -> Any:
        return await _awaited(function, args, kwargs)

    wrapper = awaited if inspect.iscoroutinefunction(function) else call
    return functools.update_wrapper(wrapper, function, updated=())


def kept_function_in(wrapper: FunctionType) -> Callable[..., Any] | None:
    """Return the function inside a `per_process(keep=True)` wrapper, or None for anything else."""
    code = wrapper.__code__
    if code.co_qualname != "per_process.<locals>.call":
        return None
    cells = dict(zip(code.co_freevars, wrapper.__closure__ or ()))
    function: Callable[..., Any] = cells["function"].cell_contents
    return function if cells["keep"].cell_contents else None


def _check(function: Callable[..., Any]) -> None:
    if not callable(function):
        raise JobError(
            f"per_process takes a function that makes the object, not a {type(function).__name__}: "
            "write @per_process above its def"
        )
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise JobError(
            f"{place_of(function)} has a yield, so only the first task could read its result: use "
            "`return` instead"
        )
    if isinstance(function, FunctionType) and function.__code__.co_varnames[:1] == ("self",):
        raise JobError(
            f"{place_of(function)} is a method, but `self` differs by task: make it a function "
            "outside the class, and pass what it needs as arguments"
        )


class _Result:
    """The cached result of one function for one set of arguments."""

    def __init__(self, arguments: Hashable) -> None:
        self.arguments = arguments
        self.value = _MISSING
        self.making = threading.RLock()

    @functools.cached_property
    def modules(self) -> Set[str]:
        """The modules that define the classes and functions in the value and the arguments."""
        names: set[str] = set()
        for level in levels_below([self.value, self.arguments], _without_code):
            names.update(kind.__module__ for kind in set(map(type, level)))
            names.update(part.__module__ for part in level if issubclass(type(part), _DEFINITIONS))
        return names


def _without_code(parts: list[Any]) -> list[Any]:
    code = (*_DEFINITIONS, ModuleType)
    return [part for part in parts if not issubclass(type(part), code)]


_Results = dict[Hashable, _Result]
"""The results of one function, by their arguments."""
Seeded = Callable[[str], contextlib.AbstractContextManager[object]]
"""A function that returns a context manager within which random numbers are seeded by a name."""
Keep = Callable[..., Any]
"""A callback that computes a `per_process` result, or returns one kept from an earlier run.

It takes the job's spec, the function, its arguments, a callable that computes the result, and
the user's `keep` option.
"""


class Scope:
    """The cached `per_process` results of one run in this process."""

    def __init__(
        self,
        seeded: Seeded = contextlib.nullcontext,
        keep: Keep | None = None,
        *,
        is_run: bool = True,
    ) -> None:
        self._keep = keep
        self.ending = contextlib.ExitStack()
        """Cleanup callbacks that run before the results are dropped."""
        self.listeners: list[Callable[[Any], object]] = []
        """Callbacks that receive the result of every `per_process` call, cached or not."""
        self.results_made = 0
        self._seeded = seeded
        self._imported: set[str] = set()
        """The modules that were first imported while a result was made."""
        self._is_run = is_run
        self._of_function: weakref.WeakKeyDictionary[Any, _Results] = weakref.WeakKeyDictionary()
        self._of_definition: dict[Hashable, _Results] = {}
        """The results keyed by `_definition`, so that they survive a reload of their module."""

    def results(self, function: Callable[..., Any]) -> _Results:
        """Return a function's result cache. This is thread-safe because `setdefault` is atomic."""
        if (results := self._of_function.get(function)) is None:
            results = {}
            if self._is_run and (definition := _definition(function)):
                results = self._of_definition.setdefault(definition, results)
            results = self._of_function.setdefault(function, results)
        return results

    def made(
        self,
        function: Callable[..., Any],
        call: Callable[[], Any],
        arguments: object,
        keep: bool | None,
    ) -> Any:
        """Compute a new result with its own random seed.

        The result is thus the same in every process, and computing it does not affect the
        random numbers of whichever task happens to call first.
        """
        name = f"{getattr(function, '__qualname__', '')} {arguments!r}"
        self.results_made += 1
        with self._seeded(name), self._noting_imports():
            value = self._keep(function, arguments, call, keep) if self._keep else call()
        if not inspect.iscoroutinefunction(function):
            return value
        import asyncio  # most jobs never need it

        return asyncio.ensure_future(self._finished(value))  # a coroutine can be awaited only once

    async def _finished(self, coroutine: Awaitable[Any]) -> Any:
        with self._noting_imports():
            return await coroutine

    @contextlib.contextmanager
    def _noting_imports(self) -> Iterator[None]:
        before = set(sys.modules)
        yield
        self._imported |= sys.modules.keys() - before

    def modules(self) -> set[str]:
        """Return the modules that must stay loaded because cached results depend on them."""
        return self._imported.union(*(r.modules for r in self if r.value is not _MISSING))

    @property
    def has_results(self) -> bool:
        return any(self._tables())

    def forget(self, modules: Set[str]) -> None:
        """Drop the results that contain objects from `modules`, which are about to be reloaded.

        Those objects would not be instances of the reloaded classes.
        """
        for results in self._tables() if modules else ():
            for key, result in list(results.items()):
                if result.value is _MISSING or not modules.isdisjoint(result.modules):
                    del results[key]

    def close(self) -> None:
        self.ending.close()
        had_results = self.has_results
        self._of_function.clear()
        self._of_definition.clear()
        if had_results and not self._keep:
            gc.collect()  # Free large results such as models now, despite their reference cycles.

    def unlock(self) -> None:
        """Replace the results' locks after a fork, because the threads that held them are gone."""
        for result in self:
            result.making = threading.RLock()

    def __iter__(self) -> Iterator[_Result]:
        return (result for results in self._tables() for result in list(results.values()))

    def _tables(self) -> list[_Results]:
        return [*self._of_function.values(), *self._of_definition.values()]


def _definition(function: Callable[..., Any]) -> Hashable | None:
    """Return a key that identifies a function even after its module is reloaded.

    Return None for closures and other callables, which may differ despite equal code.
    """
    if not isinstance(function, FunctionType) or function.__closure__:
        return None
    named_defaults = tuple((function.__kwdefaults__ or {}).items())
    definition = function.__module__, function.__code__, function.__defaults__, named_defaults
    try:
        hash(definition)
    except TypeError:
        return None
    return definition


_scopes = [Scope(is_run=False)]
"""The stack of scopes. The first is for calls outside any run, and the last is the current one."""
os.register_at_fork(after_in_child=lambda: current_scope().unlock())


def current_scope() -> Scope:
    return _scopes[-1]


def result_ids() -> set[int]:
    """Return the ids of all cached results, so that isolation does not copy those in globals."""
    return {id(result.value) for scope in _scopes for result in scope}


@contextlib.contextmanager
def new_scope(seeded: Seeded = contextlib.nullcontext, keep: Keep | None = None) -> Iterator[Scope]:
    """Use an empty `per_process` cache during the block, and drop its results at the end."""
    scope = Scope(seeded, keep)
    _scopes.append(scope)
    try:
        yield scope
    finally:
        _scopes.remove(scope)
        scope.close()


def _result(
    function: Callable[..., Any],
    args: tuple[Any, ...],
    kwargs: dict[str, Any],
    keep: bool | None = None,
) -> _Result:
    """Return the cached result of a call, computing it if needed while other threads wait."""
    scope = _scopes[-1]
    results = scope.results(function)
    spelling = args, tuple(kwargs.items())
    try:
        result = results.get(spelling)
    except TypeError as error:
        raise JobError(
            f"the arguments of the per_process function {place_of(function)} must be hashable "
            f"({error}): pass strings, numbers, paths or tuples"
        ) from None
    if result is None:
        arguments = _bound(function, args, kwargs)
        result = results[spelling] = results.setdefault(arguments, _Result(arguments))
    if result.value is _MISSING:
        with result.making:
            if result.value is _MISSING:
                # The lambda adds a stack frame by which `frames` attributes the call to the user.
                call = lambda: function(*args, **kwargs)  # noqa: E731
                result.value = scope.made(function, call, result.arguments, keep)
    for listener in scope.listeners.copy():
        listener(result.value)
    return result


def _bound(function: Callable[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any]) -> Hashable:
    """Return a cache key that is the same for positional, keyword and default arguments."""
    try:
        bound = inspect.signature(function).bind(*args, **kwargs)
        bound.apply_defaults()
        arguments = bound.args, tuple(sorted(bound.kwargs.items()))
        hash(arguments)
    except (TypeError, ValueError):  # no signature, a wrong call, or a list as a default
        return args, tuple(kwargs.items())
    return arguments


async def _awaited(
    function: Callable[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any]
) -> Any:
    import asyncio

    result = _result(function, args, kwargs)
    task = result.value
    try:
        return await asyncio.shield(task)  # other callers still need it if this one is cancelled
    finally:
        if task is result.value and task.done() and (task.cancelled() or task.exception()):
            result.value = _MISSING
