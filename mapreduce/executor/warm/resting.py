"""What a child does between two runs of a program."""

import contextlib
import ctypes
import gc
import importlib
import linecache
import os
import sys
import tempfile
import warnings
from collections.abc import Callable
from pathlib import Path

from mapreduce.executor.loaded_code import CodeLoader, Loaded
from mapreduce.executor.warm.imported import Imported
from mapreduce.executor.warm.kept_results import KeptResults
from mapreduce.executor.warm.libraries import Libraries
from mapreduce.jobs.notes import Note
from mapreduce.processes.surroundings import surroundings
from mapreduce.usercode.shipping.ownership import is_own

LARGE_BYTES = 512 << 20
"""A larger process waits only for the sake of its results of `per_process`."""
GROWTH_BYTES = 32 << 20
"""A process that has grown by this much looks at all its objects for garbage, which is slow."""
_STATEFUL = {
    "duckdb": "a default database",
    "fsspec.implementations.memory": "files",
    "mapreduce.data.remote": "logins and listings",
    "matplotlib.pyplot": "a figure",
}
"""What the ordinary use of a module leaves in the process."""


class Resting:
    """Create it before any code of the user runs. `began_ns` is as for `Imported`."""

    def __init__(self, began_ns: int) -> None:
        self._libraries = Libraries()
        self.results = KeptResults(self._libraries, lambda: _memory_bytes() > LARGE_BYTES)
        self._imported = Imported(began_ns)
        self._surroundings = surroundings()
        self._modules = set(sys.modules)
        self._collected_bytes = _memory_bytes()
        self._is_admitted = False

    @property
    def is_too_late(self) -> bool:
        """True if the current run has turned out to need a new process."""
        return self._libraries.inputs.is_too_late or self.results.is_too_late

    @property
    def kept_bytes(self) -> int:
        return _memory_bytes() if self.results else 0

    def admit(self, load: Callable[[], Loaded]) -> Loaded:
        """The result of `load`. Raises `LoadedOnce` if that code needs a new process."""
        if self._is_admitted:
            return load()
        with self._libraries.effects.loading():
            loaded = load()
        self.results.admit(loaded.code.program)
        self._is_admitted = True
        return loaded

    def take_notes(self, code: CodeLoader) -> tuple[Note, ...]:
        """The advice for the user since the last call."""
        return self.results.reloads.take_notes(
            lambda: self._suspicion_of_tasks(code) or self._libraries.change()
        )

    def _suspicion_of_tasks(self, code: CodeLoader) -> str:
        return self._libraries.suspicion(code.pickled, exempt=self.results.code_in_use)

    def end_run(self, code: CodeLoader) -> bool:
        """Drop all of the run that has ended. Returns True if this process may serve another."""
        if not code.is_harmless:
            return False
        is_suspect = self._libraries.suspicion(code.pickled)
        if is_suspect and (self._suspicion_of_tasks(code) or not self.results.tie()):
            return False
        if not self.results.end_run():
            return False
        code.end_run()
        _forget_code()
        self._libraries.end_run()
        if self._libraries.change() or not (self._libraries.are_comparable or self.results.tie()):
            return False
        self._free_memory()
        new, self._modules = sys.modules.keys() - self._modules, set(sys.modules)
        # The user's compiled modules can't be unloaded.
        if any(name in _STATEFUL or (sys.modules[name] and is_own(name)) for name in new):
            return False
        if not self.results and (_memory_bytes() > LARGE_BYTES or self._libraries.has_open_files()):
            return False
        return surroundings() == self._surroundings

    def begin_run(self) -> bool:
        """Returns True if a new process would find the same modules as this one."""
        importlib.invalidate_caches()
        self._is_admitted = False
        self.results.begin_run()
        if not self._libraries.inputs.begin_run():
            return False
        if self._libraries.inputs.variables:
            self._surroundings = surroundings()
        return self._imported.is_current()

    def _free_memory(self) -> None:
        gc.collect(1)
        if _memory_bytes() > self._collected_bytes + GROWTH_BYTES:
            gc.collect()
            if arrow := sys.modules.get("pyarrow"):
                arrow.default_memory_pool().release_unused()
            with contextlib.suppress(OSError, AttributeError):  # only glibc has it
                ctypes.CDLL(None).malloc_trim(0)
            self._collected_bytes = _memory_bytes()


def _forget_code() -> None:
    """Clear what Python and cloudpickle remember of a job."""
    linecache.clearcache()
    tempfile.tempdir = None
    with warnings.catch_warnings():
        pass  # each warning is shown once again
    # The first lock or pool fixes the default start method, and then no task could choose another.
    pools = sys.modules.get("multiprocessing")
    if pools and pools.get_start_method(allow_none=True) == pools.get_all_start_methods()[0]:
        pools.set_start_method(None, force=True)
    # It would fill the old object of a class again, which keeps what the new class lacks.
    if pickler := sys.modules.get("cloudpickle.cloudpickle"):
        pickler._DYNAMIC_CLASS_TRACKER_BY_ID.clear()


def _memory_bytes() -> int:
    """The resident memory of this process, on Linux without the files of libraries."""
    try:
        _, resident, of_files, *_ = map(int, Path("/proc/self/statm").read_bytes().split())
    except OSError:
        import psutil

        return int(psutil.Process().memory_info().rss)
    return (resident - of_files) * os.sysconf("SC_PAGE_SIZE")
