"""Checks that the engine can call the user's classes and methods. Each raises `JobError`."""

import inspect
from collections.abc import Callable
from typing import Any

from mapreduce.api import (
    Mapper,
    PartitionReducer,
    Reducer,
    check_methods,
)
from mapreduce.engine.usercode.awaiting import is_async
from mapreduce.errors import (
    JobError,
    place_of,
)

ARGUMENTS = {
    "map": ("a key", "a value"),
    "map_batch": ("the records",),
    "map_all": ("the records",),
    "map_table": ("a table",),
    "map_tables": ("the tables",),
    "reduce": ("a key", "its values"),
    "reduce_all": ("the groups",),
}
"""Method -> descriptions of its arguments, for errors."""


def check_setup(setup: Callable[..., Any]) -> None:
    if is_generator(setup) or inspect.isasyncgenfunction(setup):
        raise JobError(
            f"{place_of(setup)} has a yield, so calling it runs nothing: setup can't return "
            "pairs, only the other methods can"
        )


def check_hooks(user: Any) -> None:
    """Raise `JobError` if `setup` or `cleanup` of a class or an object is async."""
    for method in (user.setup, user.cleanup):
        check_not_async(method)


def check_not_async(method: Callable[..., Any]) -> None:
    if is_async(method):
        raise JobError(
            f"{place_of(method)} is async, but only a mapper's map, map_batch or map_table can be, "
            "along with that mapper's `setup` and `cleanup`: use a plain def, and call "
            "asyncio.run(...) in it"
        )


def check_has_run(method: Callable[..., Any], returned: object) -> None:
    """Raise `JobError` for the result of an async method, which a decorator may have hidden."""
    if inspect.iscoroutine(returned):
        returned.close()  # This avoids Python's "never awaited" warning.
    if inspect.iscoroutine(returned) or inspect.isasyncgen(returned):
        raise JobError(
            f"{place_of(method)} is a plain function whose result is async, so nothing awaits the "
            "result: in a mapper's map, make that function async too; elsewhere call "
            "asyncio.run(...) in it"
        )


def check_class(kind: type, base: type[Mapper] | type[Reducer]) -> None:
    """Raise `JobError` unless `kind` is a usable mapper or reducer class.

    Its constructor must need no arguments, and its methods must have the right parameters and
    be async only where that is supported.
    """
    name = check_methods(kind, base)
    check_takes(kind)
    method = bound_method(kind, name)
    if base is Mapper and is_async(method):
        check_async_mapper(name, method)
        return
    check_hooks(kind)
    check_takes(method, *ARGUMENTS[name])
    if issubclass(kind, PartitionReducer):
        check_takes(bound_method(kind, "reduce"), "a piece")
        check_not_async(kind.output)


def check_async_mapper(name: str, method: Callable[..., Any]) -> None:
    """Raise `JobError` if the async method `name` of a mapper can't be called."""
    if name == "map_all":  # It is called only once, so async would give no concurrency.
        check_not_async(method)
    _check_parameters(method, *ARGUMENTS[name])


def bound_method(kind: type, name: str) -> Callable[..., Any]:
    """Return a class's method bound to a dummy object, to check it without an instance."""
    raw = inspect.getattr_static(kind, name)
    method: Callable[..., Any] = getattr(kind, name)
    return raw.__get__(object(), kind) if inspect.isfunction(raw) else method


def check_takes(method: Callable[..., Any], *arguments: str) -> None:
    """Raise `JobError` if `method` is async, or can't be called with the described arguments.

    Without this check the call would fail in C code, and the error would not name user code.
    """
    check_not_async(method)
    _check_parameters(method, *arguments)


def _check_parameters(method: Callable[..., Any], *arguments: str) -> None:
    if _plainly_takes(method, len(arguments)):
        return
    try:
        signature = inspect.signature(method)
    except ValueError:
        return  # a built-in without a signature
    try:
        signature.bind(*arguments)
    except TypeError as error:
        what = " and ".join(arguments) or "no arguments"
        remedy = "" if arguments else "; use a class whose constructor needs none"
        raise JobError(
            f"{place_of(method)} is called with {what}, and it takes {signature}: {error}{remedy}"
        ) from None


def _plainly_takes(method: Callable[..., Any], count: int) -> bool:
    """Return True if `method` certainly accepts `count` arguments, and False if unsure.

    This avoids `inspect.signature`, which would take longer than the rest of a small task.
    """
    if isinstance(method, type):
        kind: Any = method
        is_bare = kind.__init__ is object.__init__ and kind.__new__ is object.__new__
        return is_bare and type(method) is type and count == 0
    function = getattr(method, "__func__", method)
    code = getattr(function, "__code__", None)
    if code is None or code.co_kwonlyargcount:
        return False
    count += function is not method  # A bound method also receives `self`.
    defaults = getattr(function, "__defaults__", None) or ()
    return bool(code.co_argcount - len(defaults) <= count <= code.co_argcount)


def is_generator(method: Any) -> bool:
    """Return `inspect.isgeneratorfunction(method)`, but five times as fast."""
    code = getattr(method, "__code__", None)
    if code is None:
        return inspect.isgeneratorfunction(method)
    return bool(code.co_flags & inspect.CO_GENERATOR)
