"""Lets the runs that update one table commit one after the other.

A run has its turn from before its commit is decided until its final record is stored. So nothing
more needs to be stored: for a new leader, a run that is still open and whose commit is decided has
the turn. Used in the hub.
"""

import gevent

from mapreduce.engine.runs.run import Run

POLL_S = 0.02


class TableTurns:
    """The turns of one term."""

    def __init__(self) -> None:
        self._holders: list[Run] = []
        self._is_open = False

    def resume(self, run: Run) -> None:
        """An earlier leader has given the run its turn."""
        self._holders.append(run)

    def open(self) -> None:
        """All runs of earlier leaders are known. Until now no new turn was given."""
        self._is_open = True

    def take(self, run: Run) -> None:
        """Return when it is the run's turn."""
        while (holder := self._holder(run)) or not self._is_open:
            run.commit_waits_for = (
                f"job {holder.spec.name}, which updates the table" if holder else ""
            )
            gevent.sleep(POLL_S)
        run.commit_waits_for = ""
        self._holders.append(run)

    def _holder(self, run: Run) -> Run | None:
        self._holders = [one for one in self._holders if not one.is_closed]
        table = run.spec.output.rstrip("/")
        return next((one for one in self._holders if one.spec.output.rstrip("/") == table), None)
