"""Records what a task depends on besides its input: files, libraries and code loaded by name.

Every run does this, because even a run without reuse caches its work if it fails.
"""

import contextlib
import functools
import os
import re
import sys
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sized
from pathlib import Path
from types import FrameType
from typing import TypeVar

from dynamo.system import lookup
from mapreduce.api import Context
from mapreduce.data.inputs import naming
from mapreduce.engine.plan import plan_version
from mapreduce.engine.plan.specs import JobSpec, TaskSpec, slices_of
from mapreduce.engine.usercode import frames, program_arguments
from mapreduce.engine.usercode.file_use import files, watching
from mapreduce.engine.usercode.file_use.recorder import FileRecorder, Read
from mapreduce.engine.usercode.fingerprints import loaded_libraries
from mapreduce.engine.usercode.fingerprints.prints import (
    ANY,
    ARGUMENTS,
    COPIED,
    CURRENT,
    MAX_FILES_READ,
    TOO_MANY,
    Reads,
)
from mapreduce.engine.usercode.isolation.per_process import current_scope
from mapreduce.engine.usercode.isolation.working_folder import current_folder
from mapreduce.engine.usercode.secrets import masked_ours
from mapreduce.engine.usercode.shipping.ownership import is_own
from mapreduce.engine.usercode.task_context import RunningContext

T = TypeVar("T")

MAX_FILES_CARRIED_OVER = 100
"""How many of the first files that tasks read are also attributed to the process's later tasks.

A task may use content that an earlier task cached in memory. Files that are read while the job
loads, by `per_process` functions, or by a task whose `loads` are kept, are attributed to later
tasks regardless of this limit.
"""
MAX_FILES_WRITTEN = 100

_SENT_MODULE = re.compile(r"/\.modules/[^/]+/(.+?)(/__init__)?\.py$")


class Recorder:
    """Records what one run's code depends on in this process, and which of it each task shares.

    Files in `scratch` belong to the engine. `broadcasts` is the cache of loaded broadcasts.
    """

    def __init__(self, spec: JobSpec, scratch: Path, broadcasts: Sized) -> None:
        self._spec = spec
        self._broadcasts = broadcasts
        self._scratch = str(scratch)
        self._libraries = loaded_libraries.LoadedLibraries()
        self._files: dict[str, Read] = {}
        """The files that count for every task from now on."""
        self._files_of_tasks = 0
        self._files_of_last_task: dict[str, Read] = {}
        self._files_of_loads: dict[str, Read] = {}
        self._kept_loads = 0
        self._written: dict[str, str] = {}
        self._definitions: set[str] = set()
        self._context: dict[str, str] = {}
        self._error: OSError | None = None
        """An error that has left a read unrecorded, which any later task may depend on."""
        watching.listen("import", loaded_libraries.hear_of_import)
        self._children_before = watching.children_started()

    def load(self, load_code: Callable[[], T]) -> T:
        """Call `load_code`, and count what the user's code reads meanwhile for every task."""
        opened = _Opened(self._spec, [self._scratch], self._is_input, is_loading=True)
        with watching.noting(opened), watching.noting_unpickled() as unpickled:
            loaded = load_code()
        if current_folder() != opened.folder:  # The code has moved its tasks to another folder.
            opened.make_absolute()
        self._files = opened.existing() | self._files
        self._written |= opened.written
        self._error = self._error or opened.error
        self._definitions |= _own(name for name, by_user in unpickled.copy().items() if by_user)
        return loaded

    @contextlib.contextmanager
    def task(
        self, task_spec: TaskSpec, scratch: Path, kept_loads: int = 0
    ) -> Iterator[Callable[[Context], Reads]]:
        """Record an attempt, whose own folder is `scratch`, during the block.

        The block receives a function that returns the attempt's reads after the block has ended.
        `kept_loads` is the number of objects and modules that earlier tasks have left loaded.
        """
        if kept_loads != self._kept_loads:
            self._kept_loads = kept_loads
            files_read = self._files_of_last_task | self._files_of_loads
            self._files_of_loads = files_read if kept_loads else {}
        folder = current_folder()

        @functools.cache
        def inputs() -> set[str]:
            return {os.path.normpath(Path(folder, part.path)) for part in slices_of(task_spec)}

        folders = [self._scratch, str(scratch)]
        opened = _Opened(self._spec, folders, lambda path: path in inputs(), is_loading=False)
        with watching.noting(opened), watching.noting_unpickled() as unpickled:
            try:
                yield functools.partial(self._reads, task_spec, opened, unpickled)
            finally:  # Even a failed attempt may leave data in memory.
                self._share_with_later_tasks(opened, unpickled.copy())

    def _share_with_later_tasks(
        self, opened: "_Opened", unpickled: Mapping[tuple[str, str], bool]
    ) -> None:
        self._files_of_last_task = opened.existing()
        for path, read in self._files_of_last_task.items():
            is_wanted = (
                self._files_of_tasks < MAX_FILES_CARRIED_OVER or path in opened.in_per_process
            )
            if is_wanted and path not in self._files:
                self._files_of_tasks += 1
                self._files[path] = read
        # What the engine unpickles, such as input, outlives the task only in these two ways.
        is_kept = bool(unpickled) and (bool(self._broadcasts) or current_scope().has_results)
        self._definitions |= _own(name for name, by_user in unpickled.items() if by_user or is_kept)
        self._definitions |= opened.sent_modules
        self._error = self._error or opened.error

    def _reads(
        self,
        task_spec: TaskSpec,
        opened: "_Opened",
        unpickled: dict[tuple[str, str], bool],
        context: Context,
    ) -> Reads:
        noticed = self._noticed(task_spec, context)
        error = self._error
        if error is None:
            try:
                return self._known_reads(opened, unpickled.copy(), noticed)
            except OSError as raised:
                error = raised
        return Reads(never=masked_ours(f"what a task has read is unknown: {error}", self._spec.env))

    def _known_reads(
        self, opened: "_Opened", unpickled: Iterable[tuple[str, str]], noticed: dict[str, str]
    ) -> Reads:
        # A task may use the version of a file that its process read first, so that one counts.
        read = opened.existing() | self._files_of_loads | self._files
        if len(opened.read) > MAX_FILES_READ or len(read) > MAX_FILES_READ:
            return Reads(never=TOO_MANY)
        if unsendable := [path for path in read if not self._is_safe_to_send(path)]:
            name = masked_ours(ascii(unsendable[0]), self._spec.env)
            return Reads(never=f"a change of {name} would not be noticed")
        written = (
            path
            for path in self._written | opened.written
            if self._is_safe_to_send(path) and opened.stamp(path) != files.MISSING
        )
        libraries, replaced = self._libraries.versions()
        changed = [path for path in read if opened.has_changed(path, read[path])]
        changed += (f"the library {name}" for name in replaced)
        definitions = {_by_file(name, read) for name in self._definitions | _own(unpickled)}
        if self._may_use_children():
            definitions.add(ANY)
        return Reads(
            files={path: read[path].version for path in read},
            written=tuple(written)[:MAX_FILES_WRITTEN],
            libraries=libraries,
            definitions=dict.fromkeys(sorted(definitions), CURRENT),
            changed=min(changed, default=""),
            context=noticed,
        )

    def _may_use_children(self) -> bool:
        """Return whether tasks may use other Python processes, whose unpickling is not observed."""
        if watching.children_started() != self._children_before:
            return True
        # A pool may be older than this run.
        active_children = getattr(sys.modules.get("multiprocessing"), "active_children", list)
        return bool(active_children())

    def _noticed(self, task_spec: TaskSpec, context: Context) -> dict[str, str]:
        """Return the context fields that this attempt, or an earlier one, has read."""
        assert isinstance(context, RunningContext)
        self._context |= context.noticed | ({COPIED: ""} if context.is_copied else {})
        if program_arguments.were_read:
            self._context[ARGUMENTS] = self._spec.code.arguments
        noticed = dict(self._context)
        if self._context.pop("task", None) and task_spec.attempt.task.kind != "map":
            del noticed["task"]  # A reduce task's fingerprint always includes its number.
        return noticed

    def _is_safe_to_send(self, path: str) -> bool:
        """Return whether a path is valid UTF-8 and contains no secret from `env`."""
        return files.is_printable(path) and masked_ours(path, self._spec.env) == path

    def _is_input(self, path: str) -> bool:
        """Return whether one of the job's inputs selects the file at an absolute path."""
        file = Path(path)
        exact, patterns = self._inputs
        folders = (folder for folder in file.parents if str(folder) in exact)
        with naming.reading_folders(plan_version.of(self._spec.code.pipeline) >= 5):
            return (
                path in exact
                or any(not naming.is_hidden(str(file.relative_to(folder))) for folder in folders)
                or any(naming.matches(pattern, path) for pattern in patterns)
            )

    @functools.cached_property
    def _inputs(self) -> tuple[set[str], list[str]]:
        """The absolute paths of the job's inputs, and those of them that are glob patterns."""
        input_paths = (Path(i.folder, i.path.removeprefix("file://")) for i in self._spec.inputs)
        paths = {files.absolute(str(path)) for path in input_paths}
        return paths, [path for path in paths if re.search(r"[*?[]", path)]


class _Opened(FileRecorder):
    """The files that user code reads and writes while the job loads, or during one attempt.

    `is_input` tells whether an absolute path is input, which the fingerprints cover.
    """

    def __init__(
        self,
        spec: JobSpec,
        scratch: list[str],
        is_input: Callable[[str], bool],
        *,
        is_loading: bool,
    ) -> None:
        super().__init__(files.version if spec.reuses else files.stamp, MAX_FILES_READ)
        self._spec = spec
        self._scratch = scratch
        self._is_input = is_input
        self._is_loading = is_loading
        self.folder = current_folder()
        """The folder in which relative paths start."""
        self.in_per_process: set[str] = set()
        self.sent_modules: set[str] = set()
        """The imported modules that were sent with the job, as keys of `Reads.definitions`."""

    @functools.cached_property
    def _side_files(self) -> set[str]:
        return {os.path.normpath(Path(self.folder, side.path)) for side in self._spec.files}

    def _record(self, path: str, flags: int | None, frame: FrameType) -> None:
        absolute = files.absolute(path)
        path = path if current_folder() == self.folder else absolute
        if path in self.written or path in self.in_per_process or absolute in self._side_files:
            return
        # Tasks with other inputs share the result of a `per_process` function.
        is_shared = frames.is_in_per_process(frame)
        if self._is_loading and flags is None and not is_shared:
            return  # A job file may list its inputs, and the fingerprints cover its imports.
        if any(files.is_within(absolute, folder) for folder in self._scratch):
            if flags is None and (sent := _SENT_MODULE.search(absolute)):
                self.sent_modules.add(sent[1].replace("/", ".") + ":")
            return
        if path not in self.read and (is_shared or not self._is_input(absolute)):
            super()._record(path, flags, frame)
        if is_shared and path in self.read:
            self.in_per_process.add(path)

    def stamp(self, path: str) -> str:
        return files.stamp(os.path.join(self.folder, path))  # noqa: PTH118

    def has_changed(self, path: str, read: Read) -> bool:
        """Return whether a file was written, or a folder's listing has changed, since `read`."""
        if self.stamp(path) == read.stamp:
            return False
        # Temporary files change a folder's stamp without changing its listing.
        absolute = Path(self.folder, path)
        return not (lookup.is_dir(absolute) and files.version(str(absolute)) == read.version)

    def existing(self) -> dict[str, Read]:
        """Return the files that were read, without temporary files that were deleted since."""
        return {
            path: read
            for path, read in self.read.copy().items()
            if read.stamp == files.MISSING or self.stamp(path) != files.MISSING
        }

    def make_absolute(self) -> None:
        self.read = {str(Path(self.folder, path)): read for path, read in self.read.copy().items()}
        self.written = {path: path for path in self.written.copy().values()}


def _by_file(definition: str, read: Container[str]) -> str:
    """Replace a definition with its module's file, if a task has imported that file.

    The module may not be importable outside of tasks, and tasks may have changed its globals.
    Unlike the recorded file, the definition also covers the variables that the module mentions.
    """
    module = definition.partition(":")[0]
    path = str(getattr(sys.modules.get(module), "__dict__", {}).get("__file__"))
    is_recorded = path.startswith("/") and files.normalized(path) in read
    return f"{module}:{files.normalized(path)}" if is_recorded else definition


def _own(unpickled: Iterable[tuple[str, str]]) -> set[str]:
    """Return the keys of `Reads.definitions` for those globals that belong to the user's code."""
    return {
        f"{module}:{name}" for module, name in unpickled if module in sys.modules and is_own(module)
    }
