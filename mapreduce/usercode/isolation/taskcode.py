"""Keeps a job's code loaded for many tasks, and gives each task the same initial state."""

import contextlib
import gc
import math
import sys
import time
from collections.abc import Callable, Iterator

from mapreduce.errors import JobError
from mapreduce.jobs.specs import JobSpec, SubjobSpec, TaskSpec
from mapreduce.usercode.isolation.codestate import KEPT_BYTES, CodeState
from mapreduce.usercode.isolation.processstate import ProcessState
from mapreduce.usercode.isolation.randomness import Randomness
from mapreduce.usercode.isolation.working_folder import current_folder, working_in
from mapreduce.usercode.shipping.loading import Program
from mapreduce.usercode.shipping.ownership import forget_modules

SLOW_S = 0.2
"""If code that takes longer to load is loaded again for a task, the task's log explains why."""


class LoadedOnce(JobError):
    """The job's code needs a new process, because of what this one has loaded before."""


class TaskCode:
    """The program that `load` returns, used by one task after the other.

    Changes of a task are undone before the next one. If they can't be undone or detected, the code
    is loaded again. Between tasks, the current folder is that of the caller.
    """

    def __init__(
        self, spec: JobSpec, load: Callable[[], Program], *, is_running: bool = False
    ) -> None:
        """Load the code. Its errors are raised unchanged.

        `is_running` is True if the code belongs to the program of this process. Then tasks get
        copies of its objects, and it is never loaded again.
        """
        self._load = load
        self._is_running = is_running
        self._is_used = False
        self._resources = contextlib.ExitStack()
        self._modules = set(sys.modules)
        self._before = ProcessState()
        self._resources.callback(self._before.restore)
        self._randomness = self._resources.enter_context(Randomness(spec))
        with self._resources:
            self._load_code()
            if is_running:
                self._resources.enter_context(self._code.on_copies())
            self._resources = self._resources.pop_all()

    @contextlib.contextmanager
    def task(self, subjob: SubjobSpec, task_spec: TaskSpec) -> Iterator[Program]:
        """The program for one task. Raises `LoadedOnce` if the task needs a new process."""
        if self._is_used and not self._code.restore() and not self._is_running:
            self._reload()
        self._is_used = True
        self._randomness.begin(subjob, task_spec)
        try:
            with self._randomness.reseeded(self._code.generators), working_in(self._folder):
                yield self._code.program
        finally:
            self._process.restore()

    def close(self) -> None:
        """Restore the state of the process from before the code was loaded."""
        self._resources.close()

    def _load_code(self) -> None:
        self._randomness.loading()
        with working_in(current_folder()):
            program = self._load()
            self._folder = current_folder()  # the code may have changed it for its tasks
        self._code = CodeState(program, math.inf if self._is_running else KEPT_BYTES)
        self._process = ProcessState()
        self._is_used = False

    def _reload(self) -> None:
        reason = (
            f"because {', '.join(self._code.uncopied)} may have changed and can't be copied: "
            "create in setup() what tasks change"
        )
        del self._code  # its objects may be too large to have them twice in memory
        forget_modules(self._modules)
        gc.collect()
        self._before.restore()
        began = time.perf_counter()
        try:
            self._load_code()
        except Exception as error:
            raise LoadedOnce(
                f"the job's code has to be loaded again for each task {reason}; or use the runner "
                f"local. But loading it a second time failed: {error!r}"
            ) from error
        if (took_s := time.perf_counter() - began) > SLOW_S:
            print(f"the job's code was loaded again ({took_s:.1f} s) {reason}")
