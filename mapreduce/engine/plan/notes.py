"""Notes: the advice and warnings that a run shows its user.

Notes are part of a job's summary, so they appear in the terminal, in `RunResult.notes` and
in the dashboard.
A note has one of three origins:

- An attempt: `TaskResult.notes`.
- The results of all tasks of a step together: `mapreduce.features.report.reporter`.
- The driver of a run: `Run.driver_notes`. These are not stored, so a new leader adds them again.
"""

from collections.abc import Iterable

import msgspec

NOTES_LIMIT = 100
"""The maximum number of notes per run. Clients poll the run's record, so it must be small."""
OF_ALL_WRITERS = "output"
"""The subject of notes that are shown only if every task that writes the output reports one."""
IDLE = "idle"
"""The topic of the note about idle slots. The note's subject is "map" or "reduce"."""
DELETED = "deleted"
"""The topic of the note that says how many keys `overwrite` has deleted."""
LOSS = "dropped"
"""The topic of the note that errors made a reader or an operation drop most of its items."""


class Note(msgspec.Struct, frozen=True, kw_only=True):
    """Advice or a warning for the user: what happened in a run, and what to do about it."""

    topic: str
    """A label of at most eight letters, such as "slow". Warnings have the topic "warning"."""
    text: str
    """One or two sentences, without line breaks."""
    step: int = 0
    """The step that the note is about, counting from 1, or 0 for the whole job."""
    subject: str = ""
    """Identifies duplicate notes whose texts differ, as in their numbers. Defaults to `text`."""

    def __str__(self) -> str:
        return f"{self.topic}: {self.text}"


def from_warnings(warnings: Iterable[str]) -> tuple[Note, ...]:
    """Convert the warnings in a task's `Context` into notes."""
    return tuple(Note(topic="warning", text=text) for text in warnings)


def for_row_fallbacks(reasons: Iterable[str]) -> tuple[Note, ...]:
    """Return notes that say why a task had to convert Arrow tables into slower Python rows."""
    texts = (f"tables became rows, which are slower, because {why}" for why in sorted(reasons))
    return tuple(Note(topic="rows", text=text) for text in texts)


def distinct(notes: Iterable[Note]) -> tuple[Note, ...]:
    """Remove duplicate notes, keeping the first for each topic, step and subject.

    >>> notes = [Note(topic="slow", text=f"TABLE took {n} s", subject="TABLE") for n in (3, 4)]
    >>> [str(note) for note in distinct(notes)]
    ['slow: TABLE took 3 s']
    """
    first: dict[tuple[str, int, str], Note] = {}
    for note in notes:
        first.setdefault((note.topic, note.step, note.subject or note.text), note)
    return tuple(first.values())[:NOTES_LIMIT]


def advice_in(notes: Iterable[Note]) -> str:
    """Return the text of the note about idle slots, or "" if there is none."""
    return next((note.text for note in notes if note.topic == IDLE), "")
