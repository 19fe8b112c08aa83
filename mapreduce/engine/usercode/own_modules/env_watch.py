"""Notices, in a task's process, where the user's modules read `env` while they are imported.

The source alone does not show a read such as `os.getenv(PREFIX + name)`, or one in a library.
"""

import contextlib
import inspect
import itertools
import sys
from collections import defaultdict
from collections.abc import Collection
from types import FrameType

from mapreduce.engine.usercode import lookups

Position = tuple[int, int]
"""The line and column at which an expression ends."""


class EnvWatch:
    """Records the reads of the environment variables `names`."""

    def __init__(self, names: Collection[str]) -> None:
        self.reads: defaultdict[str, set[Position]] = defaultdict(set)
        """The expressions, outside functions, that have led to a read, by module."""
        self._names = names

    def watching(self) -> contextlib.AbstractContextManager[None]:
        return lookups.watching(self._names, self._note)

    def _note(self, name: str) -> None:
        frame: FrameType | None = sys._getframe()
        while frame and frame.f_code.co_flags & inspect.CO_OPTIMIZED:  # that of a function
            frame = frame.f_back
        if frame:
            positions = itertools.islice(frame.f_code.co_positions(), frame.f_lasti // 2, None)
            _, line, _, column = next(positions)
            self.reads[frame.f_globals.get("__name__", "")].add((line or 0, column or 0))
