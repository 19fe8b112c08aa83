"""Tells the user what each run loads again: slow `per_process` functions, and slow imports."""

from typing import NamedTuple

from mapreduce.engine.plan.notes import Note
from mapreduce.engine.usercode.preloading import LIBRARIES

SLOW_S = 0.5
"""Nothing is said about faster ones."""


class Load(NamedTuple):
    """One call of a `per_process` function."""

    call: str
    """The name of the function with its arguments."""
    title: str
    """Its name for the user."""
    keep: bool | None
    took_s: float
    """Without the time for inner results."""


class Reloads:
    def __init__(self) -> None:
        self._notes: list[Note] = []

    def lost(self, load: Load, reason: str) -> None:
        if reason and load.took_s >= SLOW_S:
            text = (
                f"{load.title}() took {load.took_s:.1f} s, and is called again by later actions: "
                f"{reason}."
            )
            subject = f"{load.title} keep={load.keep}"
            self._notes.append(Note(topic="reload", subject=subject, text=text))

    def imported(self, library: str, took_s: float, is_preloadable: bool) -> None:
        """`is_preloadable` is False for a job whose template has no libraries."""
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
        """The notes since the last call."""
        notes = self._notes
        self._notes = []
        return tuple(notes)
