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
from collections.abc import Iterator
from pathlib import Path

from mapreduce.executor.loaded_code import CodeLoader
from mapreduce.executor.warm import import_spans
from mapreduce.executor.warm.import_inputs import ImportInputs
from mapreduce.executor.warm.imported import Imported
from mapreduce.executor.warm.kept_results import KeptResults
from mapreduce.executor.warm.known_libraries import is_library
from mapreduce.executor.warm.library_changes import LibraryChanges
from mapreduce.executor.warm.library_state import LibraryState
from mapreduce.executor.warm.log_levels import LogLevels
from mapreduce.processes.surroundings import surroundings
from mapreduce.reuse.code import files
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
        self._libraries = LibraryState()
        self._levels = LogLevels()
        self.inputs = ImportInputs()
        self.results = KeptResults(lambda: _memory_bytes() > LARGE_BYTES, self._library_doubt)
        self._imported = Imported(began_ns)
        self._changes = LibraryChanges()
        self._surroundings = surroundings()
        self._modules = set(sys.modules)
        self._collected_bytes = _memory_bytes()
        import_spans.listen(self._importing)

    def _library_doubt(self) -> str:
        return self.inputs.doubt or self._libraries.doubt()

    @contextlib.contextmanager
    def _importing(self, module: str) -> Iterator[None]:
        self._libraries.begin_import()
        self._levels.begin_import()
        with self.inputs.noting_searches():
            yield
        if is_library(module):  # what a module of the user changes is no original state
            self._libraries.end_import()
            self._levels.end_import()

    def end_run(self, code: CodeLoader) -> bool:
        """Drop all of the run that has ended. Returns True if this process may serve another."""
        if not code.is_harmless or self._changes.suspect(code.pickled):
            return False
        is_trusted = self.results.uses_unchecked
        self.results.end_run()
        code.end_run()
        _forget_code()
        self._levels.restore()
        self._libraries.end_run()
        if is_trusted and self.results:
            self._libraries.accept_changes()
        elif self._library_doubt():
            return False
        self._free_memory()
        new, self._modules = sys.modules.keys() - self._modules, set(sys.modules)
        # The user's compiled modules can't be unloaded.
        if any(name in _STATEFUL or (sys.modules[name] and is_own(name)) for name in new):
            return False
        if not self.results and (_memory_bytes() > LARGE_BYTES or _has_open_files()):
            return False
        return surroundings() == self._surroundings

    def begin_run(self) -> bool:
        """Returns True if a new process would find the same modules as this one."""
        importlib.invalidate_caches()
        if not self.inputs.begin_run():
            return False
        if self.inputs.variables:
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


def _has_open_files() -> bool:
    """True if a file of the user is open."""
    if not (descriptors := Path("/proc/self/fd")).exists():
        import psutil

        return any(files.is_data(one.path) for one in psutil.Process().open_files())
    for link in descriptors.iterdir():
        with contextlib.suppress(OSError):  # that of this listing
            if (path := str(link.readlink())).startswith("/") and files.is_data(path):
                return True
    return False
