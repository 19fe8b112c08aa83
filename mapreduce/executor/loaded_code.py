"""Keeps the code of one run loaded in a process that runs its tasks, one after the other."""

import contextlib
import functools
import os
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar, cast

from dynamo.store import Store
from mapreduce.data.inputs import Files
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.notes import Note
from mapreduce.engine.plan.specs import JobSpec, SubjobSpec
from mapreduce.engine.usercode import lookups
from mapreduce.engine.usercode.fingerprints.recording import Recorder
from mapreduce.engine.usercode.isolation import pools
from mapreduce.engine.usercode.isolation.per_process import Keep
from mapreduce.engine.usercode.isolation.taskcode import LoadedOnce, TaskCode
from mapreduce.engine.usercode.own_modules import beside, log_records
from mapreduce.engine.usercode.shipping import loading, recursion, sidefiles, stored_code
from mapreduce.engine.usercode.shipping.ownership import forget_modules
from mapreduce.engine.usercode.shipping.shadowing import shadowed_by
from mapreduce.engine.usercode.shipping.sidefiles import SideFiles
from mapreduce.errors import JobError
from mapreduce.features.diagnostics.reloads import ReloadWatch

if TYPE_CHECKING:
    from mapreduce.engine.usercode.own_modules.comparison import Comparison

T = TypeVar("T")

_of_pool = contextlib.ExitStack()


class Loader(NamedTuple):
    """Loads a job's code, with the program's module variables."""

    load: Callable[[], loading.Program]
    check: Callable[[], None] = lambda: None
    """Raises `JobError` if the task that is ending has used other values than the program has."""


@dataclass
class Loaded:
    """The run whose code is loaded in this process."""

    run: str
    code: TaskCode
    side_files: SideFiles
    recorder: Recorder
    loader: Loader
    comparison: "Comparison | None" = None

    def warnings(self) -> tuple[Note, ...]:
        """Return warnings about module globals that differ between the user's program and tasks.

        Call this at the end of a task.
        """
        return self.comparison.warnings() if self.comparison else ()

    @functools.cached_property
    def reloads(self) -> ReloadWatch:
        state = self.code.state
        return ReloadWatch(state.caches, [function.__code__ for function in state.functions])

    @functools.cached_property
    def libraries(self) -> dict[str, str]:
        """The versions of the libraries that the code uses."""
        from mapreduce.engine.usercode.fingerprints.steps import libraries_of  # slow to import

        return libraries_of(self.code.program)


def comparison_for(spec: JobSpec) -> "Comparison | None":
    """Compare the user's freshly loaded modules with their state in the submitting program.

    Returns None if the job has no such modules.
    """
    if not spec.code.compared.checksums:
        return None
    # Imported lazily, because many jobs have no modules of their own.
    from mapreduce.engine.usercode.own_modules.comparison import Comparison

    return Comparison(spec)


@contextlib.contextmanager
def loader_for(
    spec: JobSpec, code: bytes, run: str, scratch: Path, *, beside_program: bool = False
) -> Iterator[Loader]:
    """Yield the loader of a job's code. During the block, tasks' process pools can load it too."""
    load = functools.partial(loading.load, spec, code, run, beside_program=beside_program)
    options = spec.code.beside, spec.code.compared.values, spec.code.program_variables, [*spec.env]
    in_pool = f"import {__name__}\n_loaded = {__name__}.load_in_pool(_load, *{options!a})"
    with contextlib.ExitStack() as stack:
        stack.enter_context(pools.code_importable(spec, code, run, scratch, in_pool))
        yield _loader(spec.code.compared.values, load, stack)


def load_in_pool(
    load: Callable[[], T], beside_path: str, values_path: str, required: list[str], env: list[str]
) -> T:
    """Load the job's code in a process that a task's pool has started, and that runs no other."""
    logs = _of_pool.enter_context(beside.entered(beside_path))
    _of_pool.enter_context(lookups.required(required))
    loaded = _loader(values_path, load, _of_pool).load()
    if logs:
        secrets = {name: os.getenv(name, "") for name in env}
        _of_pool.enter_context(log_records.sent_to(logs, secrets))
    return cast("T", loaded)


def _loader(values_path: str, load: Callable[[], Any], stack: contextlib.ExitStack) -> Loader:
    if not values_path:
        return Loader(load)
    from mapreduce.engine.usercode.own_modules import task_values  # slow to import

    values = stack.enter_context(contextlib.closing(task_values.ProgramValues(values_path)))
    return Loader(functools.partial(values.load, load), values.check_tables)


def with_requirements(
    spec: JobSpec,
    side_files: SideFiles,
    tell: Callable[[str], None] | None = None,
    installed: Path | None = None,
) -> contextlib.AbstractContextManager[None]:
    """Install the job's requirements if needed, and make them importable during the block.

    `installed` is their folder if the worker has already installed them.
    """
    if not spec.requirements:
        return contextlib.nullcontext()
    from mapreduce.features.environments import installing  # few jobs need it

    if installed:
        return installing.importable(installed)
    return installing.activated(spec, side_files.find, tell)


class CodeLoader:
    """Loads the code of a run at its first task, and unloads it when a task of another run comes.

    `files` says whether side files are local or in the store, and `scratch` is a folder for
    them. `installed` is the folder where a sandbox finds the job's requirements. `keep` is
    passed on to `TaskCode`.
    """

    def __init__(
        self,
        files: Files,
        scratch: Path,
        *,
        installed: Path | None = None,
        keep: Keep | None = None,
    ) -> None:
        self._keep = keep
        self._has_earlier_runs = False
        """Whether this process has served an earlier run, which ended with `end_run`."""
        self._installed = installed
        self._has_shadowed = False
        self._has_unloaded = False
        self._files = files
        self._scratch = scratch
        self._loaded: Loaded | None = None
        self._imports = contextlib.ExitStack()
        self._loaded_before: set[str] = set()
        """The runs whose code was loaded in this process at some time."""

    def load(
        self, subjob: SubjobSpec, store: Store, tell: Callable[[str], None] | None = None
    ) -> Loaded:
        """Return the code of the subjob's run, loading it if necessary.

        `tell` receives progress lines while requirements are installed. Raises `LoadedOnce`
        if the code can only be loaded in a new process.
        """
        spec = subjob.spec
        run = subjob.run
        if self._loaded and self._loaded.run == run:
            return self._loaded
        self.unload()
        recursion.enter_job(spec)
        code = subjob.code
        if code is None:
            code = store.get(store_keys.code(run)).value
        if code is None:
            raise JobError(f"the store has no code for job {spec.name!r}; was it deleted?")
        side_files = SideFiles(spec, run, self._files, store, self._scratch)
        with contextlib.ExitStack() as imports:
            imports.callback(side_files.forget)
            code = stored_code.fetched(spec, code, side_files.find)
            imports.enter_context(with_requirements(spec, side_files, tell, self._installed))
            modules = side_files.modules()
            self._check_versions(modules)
            imports.enter_context(sidefiles.importable(modules))
            logs = imports.enter_context(beside.entered(spec.code.beside))
            imports.enter_context(lookups.required(spec.code.program_variables))
            loader = imports.enter_context(loader_for(spec, code, run, self._scratch))
            imports.callback(forget_modules, set(sys.modules))
            recorder = Recorder(spec, self._scratch, side_files.tables)
            try:
                load = functools.partial(recorder.load, loader.load)
                task_code = TaskCode(spec, load, side_files, keep=self._keep)
            except Exception as error:
                if run in self._loaded_before or self._has_earlier_runs:
                    raise LoadedOnce(str(error)) from error
                raise
            self._loaded_before.add(run)
            imports.callback(task_code.close)
            if logs:  # The program has seen the records of its own imports.
                imports.enter_context(log_records.sent_to(logs, spec.env))
            self._loaded = Loaded(
                run, task_code, side_files, recorder, loader, comparison_for(spec)
            )
            self._imports = imports.pop_all()
        return self._loaded

    @property
    def has_results(self) -> bool:
        """Whether this process holds `per_process` results of the loaded run."""
        return self._loaded is not None and self._loaded.code.has_results

    @property
    def is_harmless(self) -> bool:
        """Whether the process may be kept for later runs, as far as its code is concerned.

        That requires that no code was unloaded during this run, and that none of the job's
        modules has shadowed an installed package.
        """
        return not (self._has_shadowed or self._has_unloaded)

    def end_run(self) -> None:
        """Unload the code and forget the run's name, which the next run may use again."""
        self.unload()
        self._has_earlier_runs = True
        self._has_unloaded = False
        self._loaded_before.clear()

    def unload(self) -> None:
        self._has_unloaded |= self._loaded is not None
        self._loaded = None
        self._imports.close()

    def _check_versions(self, modules: list[str]) -> None:
        """Raise `LoadedOnce` if a job shadows an installed package in a reused process.

        Other packages would keep the version that they have imported, and C code can't be unloaded.
        """
        self._has_shadowed |= bool(shadowed_by(modules))
        if self._has_shadowed and self._has_earlier_runs:
            raise LoadedOnce("two jobs need different versions of a package")
