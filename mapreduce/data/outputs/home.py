"""The nodes on a task's host that receive one copy of the task's output."""

from collections.abc import Callable, Collection
from dataclasses import dataclass

MAX_HOME_BYTES = 4 << 30
"""How much of an attempt's output stays on its host, so that one task can't fill a disk."""


@dataclass
class Home:
    """The home nodes of one attempt, and how many bytes all its files have written so far."""

    find_nodes: Callable[[], Collection[str]] = tuple
    written_bytes: int = 0

    def nodes(self) -> Collection[str]:
        return self.find_nodes() if self.written_bytes < MAX_HOME_BYTES else ()
