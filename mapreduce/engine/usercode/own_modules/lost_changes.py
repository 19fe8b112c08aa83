"""Refuses a job whose tasks would miss a change to a cached result, as in `get().limit = 5`.

A cached function that is pickled by value reaches tasks with an empty cache, because its results
may contain secrets, and must follow `env`. Only a new call shows whether the program has changed a
result. That call may be slow or cost money, so it is made only if the program's source contains a
statement that changes the result.
"""

import contextlib
import functools
import pickle
import weakref
from collections.abc import Collection, Iterable
from types import FunctionType, ModuleType
from typing import Any

from mapreduce.engine.usercode.own_modules import cached_results, trees
from mapreduce.engine.usercode.own_modules.changed_paths import ChangedPaths, TaskFunctions
from mapreduce.engine.usercode.shipping.imports import codes_in
from mapreduce.engine.usercode.shipping.pickling import can_pickle
from mapreduce.errors import JobError

_unchanged: weakref.WeakKeyDictionary[Any, dict[str, trees.Tree]] = weakref.WeakKeyDictionary()
"""The results that have passed the check, by function and call, so that no action repeats it."""


def check(code: Collection[Any], caches: Iterable[Any]) -> None:
    """Raise `JobError` if the program has changed a result of the cached functions in `code`."""
    of_tasks = _task_functions(code)
    for cached in caches:
        name = getattr(cached, "__name__", "")
        for call in cached_results.calls_of(cached) if name in of_tasks.reachable else ():
            changed = _paths_to_check(cached, call.result, of_tasks)
            if changed and _is_changed(cached, call, changed):
                raise JobError(
                    f"the program has changed the cached result of {name}(), but tasks start with "
                    f"an empty cache: keep the result in a variable, as in `value = {name}()`, and "
                    "use that variable in the job's functions instead of the call"
                )


def _paths_to_check(cached: Any, result: Any, of_tasks: TaskFunctions) -> list[trees.Steps]:
    changes = list(ChangedPaths(cached, result, of_tasks))
    # A client's methods change its state whenever it is used, and each task needs its own client.
    is_client = any(change.is_indirect for change in changes) and not can_pickle(result)
    return [change.path for change in changes if not (is_client and change.is_indirect)]


def _task_functions(code: Collection[Any]) -> TaskFunctions:
    """Return the names of the functions that tasks may call.

    A module that is pickled whole also contains functions that only the program calls.
    """
    whole = {module.__name__ for module in code if type(module) is ModuleType}
    functions = [function for function in code if type(function) is FunctionType]
    roots = {f.__name__ for f in functions if f.__module__ not in whole or "." in f.__qualname__}
    defined = {function.__name__ for function in functions}
    named: set[str] = set()
    while called := [f for f in functions if f.__name__ in roots or f.__name__ in named]:
        functions = list(set(functions).difference(called))
        named.update(*(part.co_names for f in called for part in codes_in(f.__code__)))
    return TaskFunctions((roots | named) & defined, named & defined)


def _is_changed(cached: Any, call: cached_results.Call, changed: Collection[trees.Steps]) -> bool:
    """Return whether a result differs from that of a new call, at any of the `changed` paths."""
    program = trees.tree_of(call.result)
    passed = _unchanged.setdefault(cached, {})
    if passed.get(call.key) == program:
        return False
    with contextlib.suppress(Exception):  # the function may refuse a second call
        arguments, keywords = pickle.loads(call.arguments)
        call_again = functools.partial(cached.__wrapped__, *arguments, **keywords)
        fresh = trees.tree_of(call_again())
        paths = [path for path in trees.differences(program, fresh) if _overlaps(path, changed)]
        # A part that differs in every call comes from a clock or a random generator.
        second = trees.tree_of(call_again()) if paths else fresh
        if any(fresh.at(path) == second.at(path) for path in paths):
            return True
    passed[call.key] = program
    return False


def _overlaps(path: trees.Steps, others: Iterable[trees.Steps]) -> bool:
    return any(path[: len(other)] == other[: len(path)] for other in others)
