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


def factory(given: Callable[..., Any], base: type[Mapper] | type[Reducer]) -> Callable[[], Any]:
    """Return a factory of mapper or reducer objects for the user's class or function.

    Raise `JobError` if a function requires more than two arguments.

    >>> list(factory(max, Reducer)().reduce("a", iter([1, 3, 2])))
    [('a', 3)]
    >>> factory(lambda line: [(line, 1)], Mapper)().map(0, "to be")
    [('to be', 1)]
    """
    count = required_parameters(given)
    if count == 0:
        return given
    if count > 2:
        raise JobError(
            f"the {base.__name__.lower()} {place_of(given)} takes {inspect.signature(given)}, but "
            f"a function is called with {_SIGNATURES[base]}: bind others with functools.partial"
        )
    if base is Mapper:
        return functools.partial(_object, Mapper, "map", given if count == 2 else _of_value(given))
    return functools.partial(_object, Reducer, "reduce", given if count == 2 else _of_values(given))


def required_parameters(given: Callable[..., Any]) -> int:
    """Return how many positional arguments a function requires, or 0 for a class."""
    if isinstance(given.func if isinstance(given, functools.partial) else given, type):
        return 0
    try:
        parameters = inspect.signature(given).parameters.values()
    except ValueError:  # Built-ins such as `max` have no signature.
        return 1
    return sum(one.default is one.empty and one.kind < one.VAR_POSITIONAL for one in parameters)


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

    if inspect.isasyncgenfunction(function):
        return _named(yielding, function)
    return _named(awaiting if inspect.iscoroutinefunction(function) else plain, function)


def _of_values(function: Callable[[Iterator[Any]], Any]) -> Callable[[Any, Any], Any]:
    def reduce(key: Any, values: Iterator[Any]) -> tuple[Pair]:
        return ((key, function(values)),)

    return _named(reduce, function)


def _named(method: Any, function: Callable[..., Any]) -> Callable[[Any, Any], Any]:
    """Make errors name the user's `function`, while the adapter keeps its own signature."""
    method.__signature__ = inspect.signature(method)
    method.__wrapped__ = function
    return method  # type: ignore[no-any-return]
