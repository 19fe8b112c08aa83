"""Keeps a job's code loaded for many tasks, and gives each task the same initial state."""

import contextlib
import functools
import gc
import math
import sys
import time
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from mapreduce.engine.plan.specs import (
    IsolationCost,
    JobSpec,
    SubjobSpec,
    Task,
    TaskSpec,
    slices_of,
)
from mapreduce.engine.usercode import current, stopping
from mapreduce.engine.usercode.isolation import open_files, per_process
from mapreduce.engine.usercode.isolation.codestate import KEPT_BYTES, CodeState
from mapreduce.engine.usercode.isolation.input_summary import summary_of
from mapreduce.engine.usercode.isolation.loads import Loads, results_of, spans_task
from mapreduce.engine.usercode.isolation.randomness import Randomness
from mapreduce.engine.usercode.isolation.working_folder import current_folder, working_in
from mapreduce.engine.usercode.settings import sending
from mapreduce.engine.usercode.settings.snapshots import BetweenTasks, ProcessState
from mapreduce.engine.usercode.shipping import lazy_imports
from mapreduce.engine.usercode.shipping.loading import Program
from mapreduce.engine.usercode.shipping.ownership import forget_modules
from mapreduce.engine.usercode.shipping.sidefiles import SideFiles
from mapreduce.errors import JobError

FEW_PARTS = 16
"""Up to this many steps and mappers, the whole program is checked for changes after each task."""


class LoadedOnce(JobError):
    """The job's code cannot be loaded in this process again, so a new process is needed."""


class _Key(NamedTuple):
    """Identifies the code that a map or reduce task runs."""

    step: int
    mapper: int


class _LastTask(NamedTuple):
    needs_new_objects: bool
    """True if even the objects that can't be copied must be new for the next task."""
    may_keep_loads: bool = False


class TaskCode:
    """A job's loaded code, which successive tasks use without affecting each other.

    Changes of a task are undone before the next one, unless the task has only loaded something (see
    `loads`). If they can't be undone, the code is loaded again. Results of `per_process` stay until
    `close`. Between tasks, the current folder is that of the caller.
    """

    def __init__(
        self,
        spec: JobSpec,
        load: Callable[[], Program],
        side_files: SideFiles,
        *,
        is_running: bool = False,
        keep: per_process.Keep | None = None,
    ) -> None:
        """Load the code. Its errors are raised unchanged.

        `is_running` is true if the code belongs to this process's own program. Tasks then use
        copies of its objects, and it is never reloaded. `keep` provides the `per_process` results
        that outlast a run.
        """
        self._load = load
        self._side_files = side_files
        self._is_running = is_running
        self._last: _LastTask | None = None
        self.cost: IsolationCost | None = None
        """The time spent isolating the latest task, if large or uncopyable objects caused it."""
        self.drawn: tuple[str, ...] = ()
        """The random generators from which the last task has drawn, as keys of `Seeds`."""
        self._saving_s = 0.0
        """The duration of the initial snapshot, which is added to the first task's `cost`."""
        self._has_parts = False
        self._part: CodeState | None = None
        """A snapshot of only the latest task's step and mapper, or None to check all code."""
        self._part_key: _Key | None = None
        self._resources = contextlib.ExitStack()
        self._modules = set(sys.modules)
        self._before = ProcessState()
        self._resources.callback(self._before.restore)
        self._hooks = self._resources.enter_context(contextlib.ExitStack())
        """The import hooks that belong to the loaded code."""
        self._randomness = self._resources.enter_context(Randomness(spec))
        scope = per_process.new_scope(
            self._randomness.apart, keep and functools.partial(keep, spec)
        )
        self._scope = self._resources.enter_context(scope)
        with self._resources:
            self._load_code()
            if is_running:
                self._resources.enter_context(self._code.on_copies())
            self._resources = self._resources.pop_all()

    @property
    def program(self) -> Program:
        """The program outside of a task, to be inspected only."""
        return self._code.program

    @property
    def state(self) -> CodeState:
        """The state that is restored between tasks, to be inspected only."""
        return self._code

    @contextlib.contextmanager
    def task(self, subjob: SubjobSpec, task_spec: Task) -> Iterator[Program]:
        """Provide the program in its initial state for one task, or raise `LoadedOnce`."""
        began = time.perf_counter() - self._saving_s
        key = _key_of(subjob, task_spec)
        uncopied = self._isolate(self._last, key) if self._last else ()
        seconds = time.perf_counter() - began
        self.cost = None
        if names := uncopied or self._code.largest:
            self.cost = IsolationCost(seconds, names, was_reloaded=bool(uncopied))
        self._last = _LastTask(needs_new_objects=True)  # unless the task succeeds
        self._saving_s = 0.0
        self._watch_part(key)
        self._randomness.begin(subjob, task_spec, summary_of(subjob, task_spec, self._side_files))
        results_made, context_calls = self._scope.results_made, current.calls
        try:
            with (
                self._randomness.reseeded(self._code.generators),
                working_in(self._folder),
                stopping.checked(),
            ):
                yield self._code.program
                self.drawn = self._randomness.drawn()
                open_files.flush(self._values())
        finally:
            has_new_results = self._scope.results_made != results_made
            has_changed_settings = self._settings.restore(has_new_results=has_new_results)
        is_task_specific = (
            self.drawn or current.calls != context_calls or self._may_use_context(key)
        )
        self._last = _LastTask(
            self._spans_task(key), not (has_changed_settings or is_task_specific)
        )

    @property
    def kept_loads(self) -> int:
        """How many loads of earlier tasks the running task has inherited."""
        return self._loads.count

    @property
    def has_results(self) -> bool:
        """True if the process holds results of `per_process`."""
        return self._scope.has_results

    def close(self) -> None:
        """Restore the state of the process from before the code was loaded."""
        self._resources.close()

    def _isolate(self, last: _LastTask, key: _Key | None) -> tuple[str, ...]:
        """Undo the last task's changes, and return the variables that forced a reload, if any."""
        needs_new_objects = last.needs_new_objects or self._spans_task(key)
        has_same_state = key is not None and (self._part is None or key == self._part_key)
        may_keep = last.may_keep_loads and has_same_state and not needs_new_objects
        if may_keep and self._loads.keep(self._part or self._code, self._scope.modules):
            return ()
        self._loads.clear()
        self._code.forget_modules(kept=self._scope.modules)
        for state in filter(None, (self._part, self._code)):
            if state.restore() and not (needs_new_objects and state.uncopied):
                return ()
            self._part = None
        if self._is_running:
            return ()
        uncopied = tuple(self._code.uncopied)
        self._reload()
        return uncopied

    def _values(self) -> Iterator[Any]:
        """Yield the objects of the last task's variables, `per_process` results and caches."""
        states = self._part or self._code, *self._loads.imports
        for state in states:
            yield from state.values()
        yield from (result.value for result in self._scope)
        for cached in (cached for state in states for cached in state.caches):
            if cached.cache_info().currsize:
                yield from results_of(cached)

    def _users_code(self, key: _Key | None) -> tuple[object, ...]:
        if key is None:
            return ()
        step = self.program.steps[key.step]
        mapper = self.program.mappers[key.mapper] if key.mapper else step.mapper
        return mapper, step.combiner, step.reducer

    def _spans_task(self, key: _Key | None) -> bool:
        return any(map(spans_task, self._users_code(key)))

    def _may_use_context(self, key: _Key | None) -> bool:
        """Return whether a mapper or reducer class may have used its attribute `context`."""
        has_class = any(isinstance(code, type) for code in self._users_code(key))
        return has_class and "context" in self._code.names

    def _watch_part(self, key: _Key | None) -> None:
        """Snapshot only the task's own step and mapper, if the program is large.

        A union of N datasets has N mappers and N tasks, so checking all code after each task
        would take quadratic time. The whole program is restored only if this part changes.
        """
        program = self._code.program
        if not (self._has_parts and key):
            self._part = None
            return
        if self._part is None or key != self._part_key:
            own = Program((program.mappers[key.mapper],), (program.steps[key.step],))
            self._part = CodeState(own, kept_bytes=0, whole=self._code)
            self._part_key = key
            # Stop using parts if one is half the whole or more: a large object that all parts
            # share would be pickled more often than without them.
            self._has_parts = 2 * self._part.size_bytes < self._code.size_bytes

    def _load_code(self) -> None:
        self._randomness.loading()
        before = sys.modules.copy()
        with working_in(current_folder()), stopping.checked():
            program = self._load()
            self._folder = current_folder()  # If the code called `chdir`, its tasks run there.
        # An earlier run in this process may have had a source file of the same name.
        self._replaced = {name for name in before if sys.modules.get(name) is not before[name]}
        # The program may have changed a setting after one of its modules had set it at import.
        sending.apply(program.settings, self._hooks)
        began = time.perf_counter()
        self._code = self._snapshot(program)
        self._saving_s = time.perf_counter() - began
        self._has_parts = len(program.mappers) + len(program.steps) > FEW_PARTS
        self._settings = BetweenTasks()
        self._loads = self._hooks.enter_context(Loads(self._code))
        self._last = None

    def _snapshot(self, program: Program) -> CodeState:
        """Save the program's state, including the modules that its functions import lazily."""
        with working_in(self._folder):
            while True:
                state = CodeState(program, math.inf if self._is_running else KEPT_BYTES)
                if not lazy_imports.resolve(state.functions):
                    return state

    def _reload(self) -> None:
        reason = (
            f"because {', '.join(self._code.uncopied)} may have changed and can't be copied: "
            "create it in a function with @mapreduce.per_process, or in setup()"
        )
        # Free the old objects first, since two copies may not fit in memory.
        del self._code, self._loads
        self._hooks.close()
        self._scope.forget(forget_modules(self._modules) | self._replaced)
        gc.collect()
        self._before.restore()
        try:
            self._load_code()
        except Exception as error:
            raise LoadedOnce(
                f"the job's code has to be loaded again for each task {reason}; or use the runner "
                f"local. But loading it a second time failed: {error!r}"
            ) from error


def _key_of(subjob: SubjobSpec, task_spec: Task) -> _Key | None:
    if not isinstance(task_spec, TaskSpec):
        return None
    slices = slices_of(task_spec)
    return _Key(subjob.step, subjob.inputs[slices[0].input if slices else 0].mapper)
