"""Fails a job from inside a call that the user's code makes, even if that code catches errors."""

import contextlib
import os
from collections.abc import Callable, Iterator
from typing import NoReturn

from mapreduce.engine.plan.task_errors import FinalError

_errors: dict[str, Callable[[], bool]] = {}
"""The messages of the current `checked` block, each with a test of whether it still applies."""
_checking_process = 0


def stop(message: str) -> NoReturn:
    """Raise `FinalError` now, and again at the end of the enclosing `checked` block."""
    _errors[message] = lambda: True
    raise FinalError(message)


def stop_later(message: str, applies: Callable[[], bool]) -> None:
    """Let the code continue, because it may remove the error's cause before the block ends.

    If the same error occurs again, or if no block would report it, stop at once.
    """
    if message in _errors or _checking_process != os.getpid():
        stop(message)
    _errors[message] = applies


@contextlib.contextmanager
def checked() -> Iterator[None]:
    """Raise the first error that any thread has reported during the block, however that ends."""
    global _checking_process
    _checking_process = os.getpid()
    try:
        yield
    finally:
        messages = [message for message, applies in _errors.copy().items() if applies()]
        _errors.clear()
        if messages:
            raise FinalError(messages[0]) from None
