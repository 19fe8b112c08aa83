"""Tells the user about slow `per_process` functions that each run calls again."""

from typing import NamedTuple

from mapreduce.engine.plan.notes import Note

SLOW_S = 0.5
"""The minimum duration of a load that the user is told about."""


class Load(NamedTuple):
    """One call of a `per_process` function."""

    call: str
    """The name of the function with its arguments."""
    title: str
    """The name that is shown to the user."""
    keep: bool | None
    took_s: float
    """The duration of the call, excluding nested `per_process` calls."""


class Reloads:
    def __init__(self) -> None:
        self._notes: list[Note] = []

    def lost(self, load: Load, reason: str) -> None:
        """Add a note that a result is not kept, if it was slow to load and there is a reason."""
        if reason and load.took_s >= SLOW_S:
            text = (
                f"{load.title}() took {load.took_s:.1f} s, and is called again by later actions: "
                f"{reason}."
            )
            subject = f"{load.title} keep={load.keep}"
            self._notes.append(Note(topic="reload", subject=subject, text=text))

    def take_notes(self) -> tuple[Note, ...]:
        """Return and clear the collected notes."""
        notes = self._notes
        self._notes = []
        return tuple(notes)
