"""Lets users pass a callable class as a function: each process creates and calls one instance."""

import inspect
from collections.abc import Callable
from typing import Any

from mapreduce.engine.usercode.isolation.per_process import per_process


def function_of(given: Any) -> Any:
    """Wrap a class with `__call__`, or a partial of one; return anything else unchanged."""
    kind = getattr(given, "func", given)
    if not isinstance(kind, type) or not any("__call__" in vars(base) for base in kind.__mro__):
        return given
    if inspect.isasyncgenfunction(kind.__call__):
        return _YieldingInstance(given, kind)
    is_async = inspect.iscoroutinefunction(kind.__call__)
    return _AsyncInstance(given, kind) if is_async else _Instance(given, kind)


@per_process
def _made(make: Callable[[], Any]) -> Any:
    return make()


class _Instance:
    def __init__(self, make: Callable[[], Any], kind: type) -> None:
        self._make = make
        self.__qualname__ = kind.__qualname__  # names the operation in `explain`
        self.__wrapped__ = kind.__call__  # lets error messages point to the user's code

    def __call__(self, *given: Any) -> Any:
        return _made(self._make)(*given)


class _AsyncInstance(_Instance):
    async def __call__(self, *given: Any) -> Any:
        return await _made(self._make)(*given)


class _YieldingInstance(_Instance):
    async def __call__(self, *given: Any) -> Any:
        async for item in _made(self._make)(*given):
            yield item
