"""Tells the user why a slow `per_process` function is called again by each run."""

from collections.abc import Callable
from typing import NamedTuple

from mapreduce.jobs.notes import Note

SLOW_S = 0.5
"""Nothing is said about faster functions."""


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
        self._newly_kept: list[Load] = []
        self._notes: list[Note] = []

    def kept(self, load: Load) -> None:
        if load.took_s >= SLOW_S:
            self._newly_kept.append(load)

    def lost(self, load: Load, reason: str) -> None:
        if reason and load.took_s >= SLOW_S:
            self._notes.append(_note(load, reason))

    def take_notes(self, objection: Callable[[], str]) -> tuple[Note, ...]:
        """The notes since the last call. `objection` says why the process will end with this run,
        if it will."""
        if self._newly_kept and (reason := objection()):
            reason += ", which ends the process. Make that change in the per_process function"
            self._notes += (_note(load, reason) for load in self._newly_kept)
        notes, self._notes, self._newly_kept = self._notes, [], []
        return tuple(notes)


def _note(load: Load, reason: str) -> Note:
    text = (
        f"{load.title}() took {load.took_s:.1f} s, and is called again by later actions: {reason}."
    )
    return Note(topic="reload", subject=f"{load.title} keep={load.keep}", text=text)
