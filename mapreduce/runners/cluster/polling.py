"""Waits for a job on a cluster, for `JobHandle` and the commands, even while no master answers."""

import contextlib
import math
import time
from collections.abc import Callable, Iterator

from dynamo.errors import DynamoError
from mapreduce.features.report.record import JobRecord, as_status, describes_run, of_reply
from mapreduce.runners import display, notebook_bar
from mapreduce.runners.cluster import logs, notebook, outages
from mapreduce.runners.cluster.connections import Connections
from mapreduce.runners.result import Progress


class RunReplaced(DynamoError):
    """The job's name or output no longer belongs to the run that this program started."""


def check_run(record: JobRecord, run: str) -> None:
    """Raise `RunReplaced` unless `record` describes `run`. An empty `run` matches any record."""
    if run and not describes_run(record, run):
        raise RunReplaced(
            f"job {record.name} was replaced or started again after its run {run} had ended; "
            f"`mapreduce history {record.name}` shows how that run ended"
        )


def wait(
    to: Connections,
    name: str,
    progress: Progress | bool | None = False,
    *,
    run: str = "",
    printed: bool = False,
    timeout_s: float = math.inf,
    detached: Callable[[], bool] = lambda: False,
    is_known: bool = True,
) -> JobRecord:
    """Wait as `JobHandle.wait` does, or until `detached` returns True. Returns the last record.

    With `run`, the wait is for that run only, and raises `RunReplaced` if the job has another.

    Unless the job `is_known` to exist, an outage before the first answer ends the wait soon, and
    what the job has printed is shown only if it has not ended yet.
    """
    deadline = time.monotonic() + timeout_s
    show_logs = logs.ShownLogs(to.store)

    def ask() -> JobRecord:
        return of_reply(to.master.await_job(name, max(0.0, deadline - time.monotonic())))

    def gives_up(lost_s: float) -> bool:
        is_patient = is_known and to.is_open and time.monotonic() <= deadline
        return detached() or (not is_patient and lost_s > outages.BRIEF_S)

    with _shown(to, name, progress) as show_progress:
        for record in records(name, ask, gives_up):
            check_run(record, run)
            show_progress(record)
            is_known = is_known or not record.state.ended
            if printed and is_known:
                show_logs(record)
            if detached() or time.monotonic() > deadline:
                break
    return record


def records(
    name: str, ask: Callable[[], JobRecord], gives_up: outages.GivesUp = outages.never
) -> Iterator[JobRecord]:
    """Call `ask` repeatedly until the job `name` has ended, and yield the records.

    `ask` should itself wait for the job's end for a short time, as `Connection.await_job` does.
    Raises `Unreachable` as `outages.about_job` does.
    """
    while True:
        record = outages.about_job(name, ask, gives_up)
        yield record
        if record.state.ended:
            return


@contextlib.contextmanager
def _shown(
    to: Connections, name: str, progress: Progress | bool | None
) -> Iterator[Callable[[JobRecord], object]]:
    """Yield a function that displays the job's progress, given its latest record."""
    if notebook_bar.is_here() and not callable(progress) and progress is not False:
        with notebook.live(of_reply(to.master.job_status(name))) as show:
            yield show
    else:
        with display.opened(progress) as show_status:
            yield lambda record: show_status(as_status(record))
