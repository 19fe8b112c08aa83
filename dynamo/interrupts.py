"""How to recognise Ctrl-C, and what notebooks show after it."""

import traceback
from collections.abc import Generator
from concurrent.futures import Future
from contextlib import ContextDecorator
from typing import Any, TypeVar

Result = TypeVar("Result")


def is_interrupt(error: BaseException | None) -> bool:
    """True for Ctrl-C, and for an error that was raised while the program handled it."""
    seen = set()
    while error is not None and id(error) not in seen:
        if isinstance(error, KeyboardInterrupt):
            return True
        seen.add(id(error))
        error = error.__context__
    return False


class OneLineInterrupt(ContextDecorator):
    """Notebooks show a `KeyboardInterrupt` from this block, or from a function decorated with it,
    as one line, without the calls down to the sockets. Programs get it unchanged."""

    def __enter__(self) -> None: ...

    def __exit__(self, kind: object, error: BaseException | None, calls: object) -> None:
        if isinstance(error, KeyboardInterrupt):
            # IPython shows what this method returns instead of the traceback.
            vars(error)["_render_traceback_"] = lambda: [
                line.rstrip("\n") for line in traceback.format_exception_only(error)
            ]


class RemoteResult(Future[Result]):
    """The future of a request to a server, which coroutines of asyncio can await. Ctrl-C during
    `result` is a `OneLineInterrupt`."""

    def result(self, timeout: float | None = None) -> Result:
        with OneLineInterrupt():
            return super().result(timeout)

    def __await__(self) -> Generator[Any, None, Result]:
        import asyncio  # slow to import, and few programs need it

        return asyncio.wrap_future(self).__await__()
