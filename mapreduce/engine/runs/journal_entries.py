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
    """The state after `entries`, which are in the order of terms and then of time. `decided` are
    those in the decision to commit the subjob, if there is one.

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
