"""Tells the user what each run loads again: slow `per_process` functions, and slow imports."""

from typing import NamedTuple

from mapreduce.engine.plan.notes import Note
from mapreduce.engine.usercode.preloading import LIBRARIES

SLOW_S = 0.5
"""The minimum duration of a load or import that the user is told about."""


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

    def imported(self, library: str, took_s: float, is_preloadable: bool) -> None:
        """Add a note about a library import if it was slow.

        `is_preloadable` is False if the job's template process can't preload libraries.
        """
        if took_s < SLOW_S:
            return
        remedy = "let the tasks call a function with @mapreduce.per_process(keep=True)"
        if is_preloadable and library in LIBRARIES:
            remedy = "import the same modules in your program too"
        text = (
            f"importing {library} took {took_s:.1f} s, and each action does that again in its new "
            f"processes: to import it once, {remedy}."
        )
        self._notes.append(Note(topic="reload", subject=f"import {library}", text=text))

    def take_notes(self) -> tuple[Note, ...]:
        """Return and clear the collected notes."""
        notes = self._notes
        self._notes = []
        return tuple(notes)
