"""Lets the runs that update one table commit one after the other.

A run holds the table's *turn*, a lock, from before its commit is decided until its cleanup has
left the table. The turn does not last until the final record is stored, because on a full store
that record may need the space of a run that waits for the turn.

The turn itself need not be stored, because a new leader can infer it: a run holds the turn if its
commit is decided and its record still says that it is running. This may include a run that had
already released the turn. That is harmless, because such a run only repeats its cleanup.
"""

import gevent

from mapreduce.engine.runs.run import Run
from mapreduce.errors import JobError

POLL_S = 0.02


class TableTurns:
    """Tracks which run may commit to each table, during one term. Not thread-safe."""

    def __init__(self) -> None:
        self._holders: list[Run] = []
        self._is_open = False

    def resume(self, run: Run) -> None:
        """Record that the run already holds its table's turn, from an earlier leader."""
        self._holders.append(run)

    def open(self) -> None:
        """Start granting turns. Call this once all runs of earlier leaders have been resumed."""
        self._is_open = True

    def take(self, run: Run) -> None:
        """Wait until no other run is committing to the run's table, then take the turn.

        Raises `JobError` if the run is killed meanwhile.
        """
        while (holder := self._holder(run)) or not self._is_open:
            if run.kill_wanted:
                raise JobError("the job was killed")
            run.commit_waits_for = (
                f"job {holder.spec.name}, which updates the table" if holder else ""
            )
            gevent.sleep(POLL_S)
        run.commit_waits_for = ""
        self._holders.append(run)

    def _holder(self, run: Run) -> Run | None:
        self._holders = [r for r in self._holders if not r.is_swept]
        table = run.spec.output.rstrip("/")
        return next((r for r in self._holders if r.spec.output.rstrip("/") == table), None)
