"""Whether a worker has what every task needs. One that lacks something steps back: it says why, and
gets no tasks until it has it again.

The worker looks at its machine after each attempt that has failed. It draws no conclusion from the
error itself, which a job can cause.
"""

import os
import shutil
import sys
import tempfile

import gevent

from mapreduce.engine.processes import sandbox, scratch
from mapreduce.engine.processes.worker_limits import WorkerLimits

AGAIN_S = 1.0
"""How often a worker that has stepped back looks again."""


class Fitness:
    """That of the worker with these `limits`."""

    def __init__(self, limits: WorkerLimits) -> None:
        self._limits = limits
        self.trouble = ""
        """Why no task can run here; "" if tasks can."""

    def check(self) -> None:
        """Update `trouble`. It may block on a disk, so it is called in threads."""
        self.trouble = _disk_trouble(self._limits) or _missing_program(self._limits)

    def watch(self) -> None:
        """Notice the end of each trouble, until the greenlet is killed."""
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
            f"it can't write temporary files ({error}): make room, or start it with another TMPDIR"
        )
    return ""


def _missing_program(limits: WorkerLimits) -> str:
    for path in (sys.executable, scratch.__file__):
        if not os.access(path, os.R_OK):
            return f"{path} is gone: restore the installation, or start the worker from a new one"
    if limits.is_sandboxed and not shutil.which(sandbox.BWRAP):
        return "bubblewrap is gone: apt install bubblewrap"
    return ""
