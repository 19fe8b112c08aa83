"""Detects abandoned runs: only the submitting program could read their result, and it is gone.

A program that waits for its job polls it twice a second, and gives up if the cluster is
unreachable for `PATIENCE_S`. So after a longer silence nobody will read the result.
"""

from mapreduce.cluster.connection import PATIENCE_S

LIMIT_S = PATIENCE_S + 60.0
"""A run is abandoned after this long without a poll. The margin covers the client's last try."""
REASON = (
    f"no program has waited for its result for {LIMIT_S / 60:g} minutes; to let a job continue "
    "without its program, give the job an output path, or submit it"
)


class Silences:
    """Tracks the time since each watched run was last polled by its program.

    Time is counted only while this leader is running and could have received a poll.
    """

    def __init__(self) -> None:
        self._seconds: dict[str, float] = {}

    def begin(self, run: str) -> None:
        self._seconds[run] = 0.0

    def end(self, run: str) -> None:
        self._seconds.pop(run, None)

    def awaited(self, run: str) -> None:
        if run in self._seconds:
            self.begin(run)

    def add(self, seconds: float) -> list[str]:
        """Add elapsed time. Return the runs that are now abandoned, and stop tracking them."""
        silent = {run: before + seconds for run, before in self._seconds.items()}
        self._seconds = {run: total for run, total in silent.items() if total <= LIMIT_S}
        return [run for run in silent if run not in self._seconds]
