"""Notices when the user's code asks the operating system for random bytes.

No seed makes such numbers repeatable. Their usual sources are `uuid.uuid4()`, `secrets`, and
generators that are created without a seed, such as `numpy.random.default_rng()`.
"""

import contextlib
import os
import random
import sys
from collections.abc import Callable, Iterator
from types import FrameType
from typing import Any

from mapreduce.engine.usercode.frames import is_users_own

_SOURCES = (os, "urandom"), (random, "_urandom"), (random.Random, "seed")
_WRAPPERS = {"random", "secrets", "uuid", __name__}
"""The modules that request random bytes for their caller. NumPy's compiled code has no frames."""
_SEEDING_LATER = {"RandomState", "seed"}
"""Code with these names discards the bytes. Even `RandomState(1)` first requests some."""


class Requests:
    """Counts the requests of the user's own code.

    Requests of libraries are ignored, because they name temporary files and network calls.
    """

    def __init__(self) -> None:
        self.count = 0

    @contextlib.contextmanager
    def counting(self) -> Iterator[None]:
        originals = [(owner, name, getattr(owner, name)) for owner, name in _SOURCES]
        for owner, name, function in originals:
            setattr(owner, name, self._counted(function))
        try:
            yield
        finally:
            for owner, name, function in originals:
                setattr(owner, name, function)

    def _counted(self, function: Callable[..., Any]) -> Callable[..., Any]:
        def counted(*args: Any, **options: Any) -> Any:
            is_seeded = function.__name__ == "seed" and (*args, options.get("a"))[1] is not None
            frame: FrameType = sys._getframe(1)
            while frame.f_back and frame.f_globals.get("__name__") in _WRAPPERS:
                frame = frame.f_back
            is_discarded = not _SEEDING_LATER.isdisjoint(frame.f_code.co_names)
            self.count += is_users_own(frame) and not (is_seeded or is_discarded)
            return function(*args, **options)

        counted.__name__ = function.__name__
        return counted
