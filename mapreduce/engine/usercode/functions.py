"""Adapters for plain functions as mappers and reducers.

The number of required parameters decides how a function is called:

none    a factory: it returns a mapper or a reducer, as a class does
one     a mapper gets the value; a reducer gets the values, and returns the value for their key
two     the method `map(key, value)` or `reduce(key, values)`
"""

import functools
import inspect
from collections.abc import Callable, Iterator
from typing import Any

from mapreduce.api import Mapper, Pair, Reducer
from mapreduce.errors import JobError, place_of

_SIGNATURES = {
    Mapper: "(key, value) or (value)",
    Reducer: "(key, values) or (values)",
}


def factory(code: Callable[..., Any], base: type[Mapper] | type[Reducer]) -> Callable[[], Any]:
    """Return a factory of mapper or reducer objects for the user's class or function.

    Raise `JobError` if a function requires more than two arguments.

    >>> list(factory(max, Reducer)().reduce("a", iter([1, 3, 2])))
    [('a', 3)]
    >>> factory(lambda line: [(line, 1)], Mapper)().map(0, "to be")
    [('to be', 1)]
    """
    count = required_parameters(code)
    if count == 0:
        return code
    if count > 2:
        raise JobError(
            f"the {base.__name__.lower()} {place_of(code)} takes {inspect.signature(code)}, but a "
            f"function is called with {_SIGNATURES[base]}: bind the other arguments with "
            "functools.partial"
        )
    if base is Mapper:
        return functools.partial(_object, Mapper, "map", code if count == 2 else _of_value(code))
    return functools.partial(_object, Reducer, "reduce", code if count == 2 else _of_values(code))


def required_parameters(code: Callable[..., Any]) -> int:
    """Return how many positional arguments a function requires, or 0 for a class."""
    if isinstance(code.func if isinstance(code, functools.partial) else code, type):
        return 0
    try:
        parameters = inspect.signature(code).parameters.values()
    except ValueError:  # Built-ins such as `max` have no signature.
        return 1
    return sum(p.default is p.empty and p.kind < p.VAR_POSITIONAL for p in parameters)


def _object(base: type, name: str, method: Callable[..., Any]) -> Any:
    user = base()
    setattr(user, name, method)
    return user


def _of_value(function: Callable[[Any], Any]) -> Callable[[Any, Any], Any]:
    """Adapt a function of the value alone to `map(key, value)`.

    An async function gets a matching async adapter, because callers check for that.
    """

    def plain(key: Any, value: Any) -> Any:
        return function(value)

    async def awaiting(key: Any, value: Any) -> Any:
        return await function(value)

    async def yielding(key: Any, value: Any) -> Any:
        async for pair in function(value):
            yield pair

    called = function, type(function).__call__
    if any(map(inspect.isasyncgenfunction, called)):
        return _named(yielding, function)
    return _named(awaiting if any(map(inspect.iscoroutinefunction, called)) else plain, function)


def _of_values(function: Callable[[Iterator[Any]], Any]) -> Callable[[Any, Any], Any]:
    def reduce(key: Any, values: Iterator[Any]) -> tuple[Pair]:
        return ((key, function(values)),)

    return _named(reduce, function)


def _named(method: Any, function: Callable[..., Any]) -> Callable[[Any, Any], Any]:
    """Make errors name the user's `function`, while the adapter keeps its own signature."""
    method.__signature__ = inspect.signature(method)
    method.__wrapped__ = function
    return method  # type: ignore[no-any-return]
