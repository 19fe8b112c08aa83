"""Waiting for the end of a job: progress bars, Ctrl-C, and the summary."""

import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import click
import msgspec

from dynamo.cli.errors import CommandError
from dynamo.cli.views import job_view, show
from dynamo.system import shutdown
from mapreduce.cluster.connection import Record
from mapreduce.cluster.launch.processes import wait_for
from mapreduce.data.locations import KEYS
from mapreduce.engine.scheduling.events import JobState
from mapreduce.features.report.record import JobRecord, of_reply
from mapreduce.runners.cluster import outages, polling
from mapreduce.runners.cluster.connections import Connections

AGAIN_S = 2.0
"""How long to wait for a second Ctrl-C, which offers to kill the job."""

Start = Callable[[outages.GivesUp], str]
"""A function that starts a job, and returns the id of its run."""


class Interrupted(click.exceptions.Exit):
    """Exits with code 1 when the wait for a job is interrupted, since there is no output yet."""

    def __init__(self) -> None:
        super().__init__(1)


def wait_and_tell(
    cluster: Connections,
    name: str,
    details: bool,
    start: Start | None = None,
    *,
    as_json: bool = False,
) -> JobRecord:
    """Start a job, or join one that is running, wait for its end and print a summary.

    Ctrl-C, SIGTERM and SIGHUP stop the waiting, not the job. A second Ctrl-C kills the job, after a
    confirmation. Returns the job's record, and only if the job has succeeded.
    """
    with shutdown.held_back([signal.SIGTERM, signal.SIGHUP]) as signals, ctrl_c() as presses:

        def detached() -> bool:
            return bool(signals) or presses() > 0

        run = ""
        if start:
            run = start(lambda lost_s: detached())
        else:
            _warn_if_new(
                polling.wait(cluster, name, timeout_s=0, detached=detached, is_known=False)
            )
        record = polling.wait(
            cluster,
            name,
            progress=True,
            run=run,
            printed=True,
            detached=detached,
            is_known=start is not None,
        )
        if record.state is JobState.NEW:
            raise Interrupted
        if not record.state.ended:
            _print_how_to_return(name)
            again = not signals and _pressed_again(presses)
    if not record.state.ended:
        if again and click.confirm(f"kill job {name}?", err=True):
            reply = cluster.master.interrupt_run(name, record.run)
            polling.check_run(of_reply(reply), record.run)
            click.echo(what_killing_did(reply))
        raise Interrupted
    record = msgspec.structs.replace(record, inline_output=msgspec.UNSET)
    lines = job_view.at_the_end(record, details) + (job_view.keys(record) if details else [])
    show.answer(as_json, msgspec.to_builtins(record), lines)
    if record.state is not JobState.SUCCEEDED:
        raise CommandError(f"job {name} {record.state}{_how_to_continue(record)}")
    return record


@contextmanager
def ctrl_c() -> Iterator[Callable[[], int]]:
    """Count presses of Ctrl-C; only the third one interrupts the process.

    This keeps the first presses from aborting a call to the master with an unknown outcome.
    """
    presses: list[int] = []
    before = signal.getsignal(signal.SIGINT)

    def note(number: int, frame: object) -> None:
        presses.append(number)
        if len(presses) > 1:
            signal.signal(signal.SIGINT, before)

    with shutdown.handled(note, [signal.SIGINT]):
        yield lambda: len(presses)


def what_killing_did(reply: Record) -> str:
    record = of_reply(reply)
    name = record.name
    if record.state in (JobState.SUCCEEDED, JobState.FAILED):
        return f"job {name} had already {record.state}"
    if record.committing and not record.state.ended and record.output.startswith(KEYS):
        return (
            f"job {name} stops after its current batch of keys; "
            f"`mapreduce status {name}` shows how many it wrote"
        )
    if record.committing and not record.state.ended:
        return (
            f"job {name} is already committing its output, so it may still succeed; "
            f"`mapreduce status {name}` shows how it ends"
        )
    return f"job {name} was killed{_how_to_continue(record)}"


def _how_to_continue(record: JobRecord) -> str:
    command = f"mapreduce run_job {record.name} --wait --reuse"
    return f"; its finished work is kept: `{command}` continues" if record.has_kept_work else ""


def _warn_if_new(record: JobRecord) -> None:
    if record.state is JobState.NEW:
        command = f"mapreduce run_job {record.name}"
        click.echo(f"job {record.name} was never started; waiting for `{command}`", err=True)


def _print_how_to_return(name: str) -> None:
    click.echo(
        f"\njob {name} continues; `mapreduce status {name} --wait` waits for it again, "
        f"`mapreduce kill_job {name}` kills it",
        err=True,
    )


def _pressed_again(presses: Callable[[], int]) -> bool:
    """Wait briefly for a second Ctrl-C at a terminal, and return whether it came."""
    if not sys.stdin.isatty():
        return False
    click.echo(f"press Ctrl-C again within {AGAIN_S:g} s to kill it", err=True)
    return wait_for(lambda: presses() > 1, AGAIN_S)
