"""Lets users pass a callable class as a function: each process creates and calls one instance."""

import inspect
from collections.abc import Callable
from typing import Any

from mapreduce.engine.usercode.isolation.per_process import per_process


def function_of(target: Any) -> Any:
    """Wrap a class with `__call__`, or a partial of one; return anything else unchanged."""
    kind = getattr(target, "func", target)
    if not isinstance(kind, type) or not any("__call__" in vars(base) for base in kind.__mro__):
        return target
    if inspect.isasyncgenfunction(kind.__call__):
        return _YieldingInstance(target, kind)
    is_async = inspect.iscoroutinefunction(kind.__call__)
    return _AsyncInstance(target, kind) if is_async else _Instance(target, kind)


@per_process
def _made(make: Callable[[], Any]) -> Any:
    return make()


class _Instance:
    def __init__(self, make: Callable[[], Any], kind: type) -> None:
        self._make = make
        self.__qualname__ = kind.__qualname__  # names the operation in `explain`
        self.__wrapped__ = kind.__call__  # lets error messages point to the user's code

    def __call__(self, *args: Any) -> Any:
        return _made(self._make)(*args)


class _AsyncInstance(_Instance):
    async def __call__(self, *args: Any) -> Any:
        return await _made(self._make)(*args)


class _YieldingInstance(_Instance):
    async def __call__(self, *args: Any) -> Any:
        async for item in _made(self._make)(*args):
            yield item
