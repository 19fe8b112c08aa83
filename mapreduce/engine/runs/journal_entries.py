"""The entries of a subjob's journal, and the state that a new leader gets from them."""

from collections.abc import Iterable
from typing import NamedTuple

from mapreduce.engine.scheduling.events import (
    AttemptId,
    AttemptWon,
    FailureCounted,
    OutputLost,
    TaskId,
)

Entry = AttemptWon | OutputLost | FailureCounted


class JournalState(NamedTuple):
    """The results of a subjob's tasks so far."""

    done: tuple[AttemptWon, ...]
    failed: tuple[FailureCounted, ...]


def replay(entries: Iterable[Entry], decided: Iterable[Entry] | None = None) -> JournalState:
    """Rebuild a subjob's finished tasks and failures from its journal.

    `entries` must be ordered by term, then by time. `decided` holds the entries included in
    the decision to commit the subjob, or is None if there is no such decision.

    A master may write entries after its term has ended. Once a later leader has decided the commit,
    such an entry must not undo a task.
    """
    done: dict[TaskId, AttemptWon] = {}
    failed: dict[AttemptId, FailureCounted] = {}
    for entry in (*entries, *(decided or ())):
        match entry:
            case AttemptWon(attempt=attempt):
                done[attempt.task] = entry
            case OutputLost(task=task) if decided is None:
                done.pop(task, None)
            case FailureCounted(attempt=attempt):
                failed[attempt] = entry
    return JournalState(tuple(done[task] for task in sorted(done)), tuple(failed.values()))
