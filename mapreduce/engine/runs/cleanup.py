"""The cleanup of a run: deleting the data that it no longer needs, and storing its final record.

A full store accepts deletes but no puts, and the run's own data may be what fills the store. So
once a run has ended, no deletion waits for a put. The masters' decision on the end is enough to
tell later leaders that the data is not needed.

These are procedures of a run's `Lifecycle`, so each `yield from requests...` is one piece of I/O.

A killed attempt may have stored data that it never reported. The keys of that data contain the name
of the run, so the leader searches for them when the run ends, and again after `LATE_CLEANUP_S`. A
piece that is written even later expires after seven days. If the leader can't be sure that an
output file was never published, it leaves the file's chunks to the store's collector.

A losing attempt's output is deleted only once the journal names the winner. A previous leader may
have chosen the other attempt, and its journal entry may arrive late. So if the winning attempt
began under a previous leader, the current leader records the winner again, which overrides any such
entry.
"""

import contextlib
from collections.abc import Mapping, Sequence

from mapreduce.data.locations import KEYS
from mapreduce.engine.plan.specs import TaskResult
from mapreduce.engine.runs import requests
from mapreduce.engine.runs.procedures import Procedure, Procedures, Request, Steps
from mapreduce.engine.runs.run import End, Run
from mapreduce.engine.runs.subjob import Subjob
from mapreduce.engine.scheduling.events import AttemptId, JobState

CLEANUP_TRIES = 10
CLEANUP_RETRY_S = 1.0
LATE_CLEANUP_S = 3.0
"""The delay before a run's second cleanup, because killed attempts may still write pieces."""


class Cleaner:
    """Cleans up during and after one run, whose procedures are `procedures`."""

    def __init__(self, run: Run, procedures: Procedures) -> None:
        self._run = run
        self._procedures = procedures
        self._unused: list[tuple[AttemptId, TaskResult]] = []
        self._is_history_done = False

    def discard(self, attempt: AttemptId, result: TaskResult) -> None:
        """Delete an attempt's output, once no later leader can publish it."""
        self._unused.append((attempt, result))
        if len(self._unused) == 1:
            self._procedures.start(self._delete_unused())

    def _delete_unused(self) -> Procedure:
        """Delete discarded output once the stored journal names other winners, or the run ends."""
        run = self._run
        while count := len(self._unused):
            yield from requests.FlushJournal(unless_ended=True)
            yield from requests.ConfirmTerm()
            yield lambda: run.end or not run.ending
            with contextlib.suppress(Exception):  # the final cleanup deletes what is left
                yield from requests.Delete(self._unused[:count])
            del self._unused[:count]

    def free(self, finished: Mapping[Subjob, Sequence[TaskResult] | None]) -> Procedure:
        """Delete the pieces of finished subjobs, and intermediate files that no step still needs.

        This stops if the run is ending, because a failed run may keep its work for reuse.
        """
        run = self._run
        for subjob, map_results in finished.items():
            if not run.ending:
                yield from _delete_pieces(subjob, map_results)
        while not run.ending and (unread := run.unread()):
            unread[0].has_files = False
            with contextlib.suppress(Exception):  # the final cleanup deletes what is left
                yield from requests.DeleteFiles(unread[0])

    def close(self, *, has_supplied_results: bool) -> Procedure:
        """Clean up after the run has ended, and then store its final record."""
        run = self._run
        # Wait until this is the run's only procedure and all subjobs have stopped.
        yield lambda: len(self._procedures) == 1 and not run.running()
        self._procedures.start(self._save_history())
        is_clean = False
        if _is_traceable(run) and not has_supplied_results:
            is_clean = yield from _delete_pieces(run.last, run.last.map_results())
        yield from _ask_with_retries(requests.Sweep(has_pieces=not is_clean))
        run.is_swept = True
        if not is_clean:
            self._procedures.start(self.sweep_later())
        yield lambda: self._is_history_done
        is_stored = yield from _ask_with_retries(requests.SaveEnd())
        run.is_closed = True
        if is_stored:  # otherwise the next leader needs the journals and the decisions
            yield from requests.FlushJournal()  # entries written later would never be deleted
            yield from _ask_with_retries(requests.Forget())
            if run.rewritten:  # the list of these parts was kept for the next leader too
                yield from _ask_with_retries(requests.SweepAgain())

    def _save_history(self) -> Procedure:
        yield from _ask_with_retries(requests.SaveHistory())
        self._is_history_done = True

    def sweep_later(self) -> Procedure:
        """Wait for killed attempts to stop, and delete what they have written."""
        yield from requests.Wait(LATE_CLEANUP_S)
        yield from _ask_with_retries(requests.SweepAgain())


def _delete_pieces(subjob: Subjob, map_results: Sequence[TaskResult] | None) -> Steps[bool]:
    """Delete a subjob's pieces. On failure, return False and leave them to the final cleanup."""
    subjob.has_pieces = False
    try:
        yield from requests.DeletePieces(subjob, map_results)
    except Exception:
        return False
    return True


def _ask_with_retries(request: Request[None]) -> Steps[bool]:
    """Issue a request up to `CLEANUP_TRIES` times, and return whether it has succeeded."""
    for _ in range(CLEANUP_TRIES):
        try:
            yield from request
            return True
        except Exception:  # no error may prevent the run from closing
            yield from requests.Wait(CLEANUP_RETRY_S)
    return False


def _is_traceable(run: Run) -> bool:
    """Return whether the task results list all that the run stored, so no search is needed.

    That holds if the run had one subjob and one leader, and every attempt succeeded in a
    single process. A `keys:PREFIX` output always needs the second cleanup, which deletes its parts.
    """
    return (
        run.end == End(JobState.SUCCEEDED)
        and len(run.subjobs) == 1
        and not run.spec.output.startswith(KEYS)
        and not (run.takeovers or run.rewritten or run.spec.attempts_outlive_processes)
        and all(
            attempt.state == "succeeded" for task in run.last.tasks() for attempt in task.attempts
        )
    )
