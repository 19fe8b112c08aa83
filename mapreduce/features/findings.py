"""The parts of a task's result that also appear in a job's report.

They are separate from `outcomes`, so that commands can show a report without importing the engine.
"""

import msgspec


class HeavyKey(msgspec.Struct, frozen=True, kw_only=True):
    """A key with more pairs than one partition of a total order should have."""

    key: str
    """The `repr` of the key, shortened."""
    share: float
    """The estimated fraction of all pairs that have this key."""


class HotLine(msgspec.Struct, frozen=True, kw_only=True):
    """A line of user code in a profile, with the time spent in it and in libraries it calls.

    The entry without a `file` accounts for all other time: reading, shuffling, writing
    and waiting.
    """

    file: str = ""
    line: int = 0
    function: str = ""
    source: str = ""
    """The text of the line, if it is known."""
    seconds: float = 0.0

    @property
    def place(self) -> str:
        """The line's location for display, such as "wc.py:12 in map"."""
        if not self.file:
            return "outside the job's code: reading, shuffle, writing"
        return f"{self.file.rpartition('/')[2]}:{self.line} in {self.function}"

    def __str__(self) -> str:
        return f"{self.seconds:.2f} s  {self.place}  {self.source}".rstrip()
