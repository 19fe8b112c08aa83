"""Prepares a child process to stay alive between a program's local runs.

After each run the child unloads the user's code, but keeps libraries and kept results.
"""

import contextlib
import ctypes
import gc
import importlib
import linecache
import os
import sys
import tempfile
import warnings
from pathlib import Path

from msgspec.structs import replace

from mapreduce.engine.processes.inherited_state import settings
from mapreduce.engine.usercode.kept.kept_results import KeptResults
from mapreduce.engine.usercode.shipping.ownership import is_own
from mapreduce.executor.loaded_code import CodeLoader
from mapreduce.executor.messages import Rested
from mapreduce.features.outcomes import Outcome

LARGE_BYTES = 512 << 20
"""The process size above which unused results are dropped before a new result is kept."""
GROWTH_BYTES = 32 << 20
"""The memory growth after which a slow, full garbage collection is done between runs."""
_REMOTE = "mapreduce.data.remote"
"""A module that caches logins and listings, so a process that imported it can't be reused."""


class Resting:
    """The state that a child keeps between runs. Create it before any user code runs."""

    def __init__(self) -> None:
        self.results = KeptResults(lambda: _memory_bytes() > LARGE_BYTES)
        self._settings = settings()
        self._modules = sys.modules.copy().keys()
        self._collected_bytes = 0

    def amended(self, outcome: Outcome) -> Outcome:
        """Return an attempt's outcome with any advice about slow loads.

        If a kept result was outdated, the outcome instead hands the task back for a new process.
        """
        if self.results.is_outdated:
            outcome = Outcome(attempt=outcome.attempt, spent=True, is_returned=True)
        advice = self.results.reloads.take_notes()
        return replace(outcome, advice=advice) if advice else outcome

    def end_run(self, code: CodeLoader) -> Rested:
        """Unload the finished run, and return which of its results this process keeps."""
        kept = self.results.end_run() if code.is_harmless else frozenset()
        advice = self.results.reloads.take_notes()
        if not (kept and self._unload(code)):
            return Rested(advice=advice)
        return Rested(kept, _memory_bytes(), advice)

    def _unload(self, code: CodeLoader) -> bool:
        """Unload the run's code. Return False if the process could not be fully cleaned."""
        code.end_run()
        _forget_code()
        self._free_memory()
        new = sys.modules.keys() - self._modules
        self._modules = sys.modules.copy().keys()
        # The user's compiled modules can't be unloaded.
        if _REMOTE in new or any(sys.modules[name] and is_own(name) for name in new):
            return False
        return settings() == self._settings

    def begin_run(self) -> None:
        importlib.invalidate_caches()
        self.results.begin_run()

    def _free_memory(self) -> None:
        gc.collect(1)
        if _memory_bytes() > self._collected_bytes + GROWTH_BYTES:
            gc.collect()
            if arrow := sys.modules.get("pyarrow"):
                arrow.default_memory_pool().release_unused()
            with contextlib.suppress(OSError, AttributeError):  # only glibc has `malloc_trim`
                ctypes.CDLL(None).malloc_trim(0)
            self._collected_bytes = _memory_bytes()


def _forget_code() -> None:
    """Clear what Python and cloudpickle remember of a job."""
    linecache.clearcache()
    tempfile.tempdir = None
    with warnings.catch_warnings():
        pass  # this resets the record of shown warnings, so the next run shows them again
    # The first lock or pool fixes the default start method, and then no task could choose another.
    pools = sys.modules.get("multiprocessing")
    if pools and pools.get_start_method(allow_none=True) == pools.get_all_start_methods()[0]:
        pools.set_start_method(None, force=True)
    # Otherwise cloudpickle would update the old class object, which keeps removed attributes.
    if pickler := sys.modules.get("cloudpickle.cloudpickle"):
        pickler._DYNAMIC_CLASS_TRACKER_BY_ID.clear()


def _memory_bytes() -> int:
    """Return this process's resident memory. On Linux, mapped library files are excluded."""
    try:
        _, resident, of_files, *_ = map(int, Path("/proc/self/statm").read_bytes().split())
    except OSError:
        import psutil

        return int(psutil.Process().memory_info().rss)
    return (resident - of_files) * os.sysconf("SC_PAGE_SIZE")
