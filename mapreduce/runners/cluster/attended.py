"""Runs a job for a program that waits for the result, and kills the job if the program gives up."""

import contextlib
import functools
import os
import weakref

from dynamo import files
from dynamo.errors import DynamoError, RequestError
from dynamo.files.catalog import calls
from mapreduce.engine.scheduling.events import JobState
from mapreduce.errors import JobFailed
from mapreduce.features.rate_limits import sites
from mapreduce.runners import display
from mapreduce.runners.cluster import outages, polling
from mapreduce.runners.cluster.connections import Connections
from mapreduce.runners.cluster.handle import JobHandle
from mapreduce.runners.cluster.submission import Submission
from mapreduce.runners.result import Progress, RunResult


def run(to: Connections, submission: Submission, progress: Progress | bool | None) -> RunResult:
    """Start a job, wait for that run, and return its result. Ctrl-C kills the run."""
    try:
        with sites.awaiting_cluster(to.turns):
            return _result_of(to, submission, submission.start(), progress)
    except KeyboardInterrupt:
        if submission.sent is None:
            raise
        # Raise a new exception, because a note on the original may say that the job is running.
        raise KeyboardInterrupt(_interrupt(submission)) from None


def _result_of(
    to: Connections, submission: Submission, run_id: str, progress: Progress | bool | None
) -> RunResult:
    name = submission.spec.name
    try:
        with display.opened(progress) as on_status:
            record = polling.wait(to, name, on_status, run=run_id, printed=True)
            result = JobHandle(name, to)._results(record)
    except (KeyboardInterrupt, polling.RunReplaced):
        raise
    except (JobFailed, RequestError):
        _interrupt(submission)
        raise
    except DynamoError as error:  # the job is not at fault, and may still succeed
        outages.note_how_to_attach(error, name)
        raise
    except BaseException:
        _interrupt(submission)
        raise
    submission.remove_side_files()
    if submission.spec.is_attached and not record.has_inline_output:
        result._is_temporary = True
        remove = functools.partial(_remove_files, to, result.output, os.getpid())
        weakref.finalize(result, to.in_background, remove)
    return result


def _interrupt(submission: Submission) -> str:
    """Kill a run, delete its side files, and return a message that reports the outcome."""
    name = submission.spec.name
    try:
        record = submission.interrupt()
    except polling.RunReplaced as error:  # the later run may need the side files
        return str(error)
    except RequestError as error:  # the job was refused or removed
        submission.remove_side_files()
        return f"job {name} is not running: {error}"
    except DynamoError as error:
        return f"job {name} may still be running, `mapreduce kill_job {name}` kills it: {error}"
    submission.remove_side_files()
    if record.state in (JobState.SUCCEEDED, JobState.FAILED):
        return f"job {name} had already {record.state}"
    if record.committing and not record.state.ended:
        return f"job {name} is committing its output; `mapreduce status {name}` shows how it ends"
    kept = "; its finished work is kept: to continue, run it with reuse=True"
    return f"job {name} was killed{kept if record.has_kept_work else ''}"


def _remove_files(to: Connections, folder: str, owner_pid: int) -> None:
    """Delete a temporary output from the store, unless the connections are already closed.

    A forked child inherits this finalizer, so only the process `owner_pid` deletes the output.
    """
    if os.getpid() != owner_pid:
        return
    with contextlib.suppress(DynamoError):
        for path, reading in calls.read_all(to.store, to.store.list(f"{folder}/")):
            files.remove(to.store, path, reading, purge=True)
