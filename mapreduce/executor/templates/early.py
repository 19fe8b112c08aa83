"""Starts the first template process while the program still imports its runner and plans.

This module must stay quick to import, because the two processes overlap only afterwards.
"""

import contextlib
import os

from dynamo.system.resources import usable_cpus
from mapreduce.engine.processes import inheritance, killing
from mapreduce.engine.processes.worker_limits import UNLIMITED
from mapreduce.executor import file_limit, launching, thread_counts
from mapreduce.executor.templates import pool


def start_template(runner: str | None, *, has_env: bool) -> None:
    """Start a template process, unless one exists or the coming job could not use it.

    `has_env` is True if the job sets environment variables. A wrong guess costs only time,
    because each run checks that a template matches its job.
    """
    if runner not in (None, "local") or has_env or not _suits_local_run():
        return
    with contextlib.suppress(OSError):  # The run will meet the same error, and report it.
        if launching.forks(UNLIMITED, {}):
            variables = thread_counts.thread_counts(1, os.environ)
            pool.start_first(launching.Origin(launching.here(), variables))


def _suits_local_run() -> bool:
    return not (
        killing.MARK in os.environ  # A task must not leave a template behind if its job fails.
        or inheritance.allocation()  # The job will run on the allocation's cluster.
        or file_limit.is_too_low(usable_cpus())  # Raising the limit would replace the template.
        or thread_counts.may_be_read_at_startup()
    )
