"""A class in the place of a function: each process makes one object of it, and calls that."""

import inspect
from collections.abc import Callable
from typing import Any

from mapreduce.engine.usercode.isolation.per_process import per_process


def function_of(given: Any) -> Any:
    """`given` itself, unless it is a class whose objects can be called, or a partial of one."""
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
        self.__qualname__ = kind.__qualname__  # for labels
        self.__wrapped__ = kind.__call__  # for errors

    def __call__(self, *given: Any) -> Any:
        return _made(self._make)(*given)


class _AsyncInstance(_Instance):
    async def __call__(self, *given: Any) -> Any:
        return await _made(self._make)(*given)


class _YieldingInstance(_Instance):
    async def __call__(self, *given: Any) -> Any:
        async for item in _made(self._make)(*given):
            yield item
