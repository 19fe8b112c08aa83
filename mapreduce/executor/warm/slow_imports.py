"""Measures how long the user's code takes to import libraries.

Python has no event for the end of an import, and a wrapper would show in tracebacks and warnings.
So a thread looks at the stack of the main thread, as a sampling profiler does.
"""

import contextlib
import sys
import threading
import time
import traceback
from collections.abc import Iterator

from mapreduce.engine.usercode.shipping.ownership import is_own_file

SAMPLE_S = 0.1
_NO_LIBRARIES = ("__main__", "dynamo", "mapreduce")


class SlowImports:
    def __init__(self) -> None:
        self.cpu_s: dict[str, float] = {}
        """The CPU time spent importing each library, including its own imports."""
        self._is_measuring = threading.Event()
        self._last_cpu_s = 0.0
        self._thread = threading.get_ident()
        threading.Thread(target=self._sample, daemon=True).start()

    @contextlib.contextmanager
    def measuring(self) -> Iterator[None]:
        self._last_cpu_s = time.process_time()
        self._is_measuring.set()
        try:
            yield
        finally:
            self._is_measuring.clear()

    def _sample(self) -> None:
        never = threading.Event()
        modules = len(sys.modules)
        library = ""
        while self._is_measuring.wait() and not never.wait(SAMPLE_S):
            before_s = self._last_cpu_s
            self._last_cpu_s = time.process_time()
            if library or modules != len(sys.modules):  # else no import has begun
                modules = len(sys.modules)
                library = self._being_imported()
            if library:
                self.cpu_s[library] = self.cpu_s.get(library, 0.0) + self._last_cpu_s - before_s

    def _being_imported(self) -> str:
        """Return the outermost library that the main thread is importing, or ""."""
        top_levels = [
            (frame.f_code.co_filename, str(frame.f_globals.get("__name__")).partition(".")[0])
            for frame, _ in traceback.walk_stack(sys._current_frames()[self._thread])
            if frame.f_code.co_name == "<module>"
        ]
        libraries = (name for file, name in reversed(top_levels) if not is_own_file(file))
        return next((name for name in libraries if name not in _NO_LIBRARIES), "")
