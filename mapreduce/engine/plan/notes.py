"""Notes: sentences that a run has for its user, such as advice and warnings.

They are in the summary of a job, and so in the terminal, in `RunResult.notes` and in the dashboard.
A note has one of three origins:

- An attempt: `TaskResult.notes`.
- The results of all tasks of a step together: `mapreduce.features.report.reporter`.
- The driver of a run: `Run.driver_notes`. These are not stored, so a new leader adds them again.
"""

from collections.abc import Iterable

import msgspec

NOTES_LIMIT = 100
"""A run has at most this many, as its record is read twice a second."""
SHARED = "shared:"
"""How the subject of one of `Context.shared_warnings` begins."""
ONCE_PER_PROGRAM = "once:"
"""The prefix of a subject about which a program prints only its first warning."""
OF_ALL_WRITERS = "output"
"""The subject of a note that counts only if each task that writes the output has one."""


class Note(msgspec.Struct, frozen=True, kw_only=True):
    """What happened, with the numbers, and what to do."""

    topic: str
    """One word of at most eight letters, such as "slow". "warning" is shown as one."""
    text: str
    """One or two sentences, without line breaks."""
    step: int = 0
    """The step that it is about, from 1; 0: the whole job."""
    subject: str = ""
    """What it is about, if tasks say the same with different numbers. The default is `text`."""

    def __str__(self) -> str:
        return f"{self.topic}: {self.text}"


def of_context(warnings: Iterable[str], shared: Iterable[str]) -> tuple[Note, ...]:
    """The notes for the warnings in a task's `Context`."""
    own = (Note(topic="warning", text=text) for text in warnings)
    return *own, *(Note(topic="warning", text=text, subject=SHARED + text) for text in shared)


def of_rows(reasons: Iterable[str]) -> tuple[Note, ...]:
    """The notes for `Context.reasons_for_rows`."""
    texts = (f"tables became rows, which are slower, because {one}" for one in sorted(reasons))
    return tuple(Note(topic="rows", text=text) for text in texts)


def distinct(notes: Iterable[Note]) -> tuple[Note, ...]:
    """The first note about each subject of a topic and step.

    >>> said = [Note(topic="slow", text=f"TABLE took {n} s", subject="TABLE") for n in (3, 4)]
    >>> [str(note) for note in distinct(said)]
    ['slow: TABLE took 3 s']
    """
    first: dict[tuple[str, int, str], Note] = {}
    for note in notes:
        first.setdefault((note.topic, note.step, note.subject or note.text), note)
    # Many inputs with the same fields would otherwise repeat one warning.
    unrepeated: dict[object, Note] = {}
    for key, note in first.items():
        unrepeated.setdefault(note.text if note.subject.startswith(ONCE_PER_PROGRAM) else key, note)
    return tuple(unrepeated.values())[:NOTES_LIMIT]
