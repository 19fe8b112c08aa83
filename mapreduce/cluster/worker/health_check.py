"""A worker's health check: whether it has the disk space and programs that every task needs.

A worker that fails the check reports why, and gets no tasks until it passes again. The check runs
after each failed attempt. It ignores the attempt's error, because a job can cause any error.
"""

import os
import shutil
import sys
import tempfile

import gevent

from mapreduce.engine.processes import sandbox, scratch
from mapreduce.engine.processes.worker_limits import WorkerLimits

AGAIN_S = 1.0
"""How often an unhealthy worker repeats its health check."""


class Fitness:
    """The health of the worker with these `limits`: whether it can run tasks at all."""

    def __init__(self, limits: WorkerLimits) -> None:
        self._limits = limits
        self.trouble = ""
        """Why no task can run here; "" if tasks can."""

    def check(self) -> None:
        """Run the health check and update `trouble`. This may block, so call it in a thread."""
        self.trouble = _disk_trouble(self._limits) or _missing_program(self._limits)

    def watch(self) -> None:
        """Repeat the check while the worker is unhealthy. Runs until the greenlet is killed."""
        while True:
            gevent.sleep(AGAIN_S)
            if self.trouble:
                gevent.get_hub().threadpool.apply(self.check)


def _disk_trouble(limits: WorkerLimits) -> str:
    try:
        root = scratch.provide_root(limits.scratch_root)
        with tempfile.TemporaryFile(dir=root, buffering=0) as file:
            file.write(b"\0")
    except OSError as error:
        return (
            f"it can't write temporary files ({error}): free some disk space, or start the worker "
            "with another TMPDIR"
        )
    return ""


def _missing_program(limits: WorkerLimits) -> str:
    for path in (sys.executable, scratch.__file__):
        if not os.access(path, os.R_OK):
            return f"{path} is gone: restore the installation, or start the worker from a new one"
    if limits.is_sandboxed and not shutil.which(sandbox.BWRAP):
        return "bubblewrap is gone: apt install bubblewrap"
    return ""
