"""Detects Ctrl-C, and shortens its traceback in notebooks."""

import traceback
from collections.abc import Generator
from concurrent.futures import Future
from contextlib import ContextDecorator
from typing import Any, TypeVar

Result = TypeVar("Result")


def is_interrupt(error: BaseException | None) -> bool:
    """Return whether `error` is a KeyboardInterrupt, or was raised while handling one."""
    seen = set()
    while error is not None and id(error) not in seen:
        if isinstance(error, KeyboardInterrupt):
            return True
        seen.add(id(error))
        error = error.__context__
    return False


class OneLineInterrupt(ContextDecorator):
    """A context manager or decorator that makes notebooks show Ctrl-C as a single line.

    The traceback down to the sockets is hidden. Programs still receive the `KeyboardInterrupt`.
    """

    def __enter__(self) -> None: ...

    def __exit__(self, kind: object, error: BaseException | None, calls: object) -> None:
        if isinstance(error, KeyboardInterrupt):
            # IPython shows what this method returns instead of the traceback.
            vars(error)["_render_traceback_"] = lambda: [
                line.rstrip("\n") for line in traceback.format_exception_only(error)
            ]


class RemoteResult(Future[Result]):
    """The future of a request to a server, which asyncio coroutines can also await.

    If Ctrl-C interrupts `result`, notebooks show one line instead of a traceback.
    """

    def result(self, timeout: float | None = None) -> Result:
        with OneLineInterrupt():
            return super().result(timeout)

    def __await__(self) -> Generator[Any, None, Result]:
        import asyncio  # slow to import, and few programs need it

        return asyncio.wrap_future(self).__await__()
