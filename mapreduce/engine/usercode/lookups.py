"""Observes lookups of environment variables, and fails a task that lacks one of its program's.

After `load_dotenv()`, the program has variables that a task on a cluster lacks. There
`os.getenv(name, default)` would silently return the default.
"""

import contextlib
import functools
import os
import sys
from collections.abc import Callable, Collection, Iterator
from typing import Any

from mapreduce.engine.usercode import frames
from mapreduce.engine.usercode.settings.of_python import environment
from mapreduce.engine.usercode.stopping import stop_later

_OF_ENVIRON = ("os", "collections.abc", "_collections_abc")
"""The modules whose functions look up variables for their callers."""


@contextlib.contextmanager
def watching(names: Collection[str], note: Callable[[str], None]) -> Iterator[None]:
    """Call `note` before each lookup of one of these variables during the block."""
    if not names:
        yield
        return
    environ = os.environ
    usual: Any = type(environ)

    class Watched(usual):  # type: ignore[misc]
        def __getitem__(self, name: str) -> Any:
            if name in names:
                note(name)
            return super().__getitem__(name)

    environ.__class__ = Watched
    try:
        yield
    finally:
        environ.__class__ = usual


def _refuse_if_missing(name: str) -> None:
    def is_missing() -> bool:
        return os.fsencode(name) not in environment

    frame = sys._getframe(2)
    while frame.f_back and frame.f_globals.get("__name__") in _OF_ENVIRON:
        if frame.f_code.co_name in ("setdefault", "pop"):
            return
        frame = frame.f_back
    if is_missing() and frames.is_users_own(frame):
        message = (
            f"line {frame.f_lineno} of {frame.f_code.co_filename} reads the environment variable "
            f"{name}, which the program has set but the task lacks: pass env=[{name!r}]"
        )
        stop_later(message, is_missing)  # The code may set a default itself.


required = functools.partial(watching, note=_refuse_if_missing)
"""Fail a task during the block if the user's code looks up one of these and it is missing."""
