"""Tells the user when tasks spend their time refilling a `functools.cache` or a lazy global.

Isolation resets both unless they contain only `loads`, so a dict is loaded again and again. If the
job's code has such functions, a thread samples the stacks of each task. A sample is counted only if
an earlier task of the process has loaded the same value.
"""

import contextlib
import dis
import inspect
import sys
import threading
import time
import traceback
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from pathlib import PurePath
from types import CodeType, FrameType

from mapreduce.features.outcomes import RELOADS
from mapreduce.values.snapshots import IMMUTABLE

INTERVAL_S = 0.05
MIN_S = 3.0
MIN_SHARE = 0.1
"""Reloads are reported if they take `MIN_S` in one process, and this fraction of its time."""

_Load = tuple[str, int]
"""The name of a cached function or a global, and a hash of the function's arguments."""


class ReloadWatch:
    """Measures the repeated loads in the tasks that one process runs for a job."""

    def __init__(
        self, caches: Iterable[Callable[..., object]], own_code: Iterable[CodeType]
    ) -> None:
        """Take the job's cached functions, and the code objects of all its functions."""
        self._cached = {
            function.__code__
            for function in map(inspect.unwrap, caches)
            if inspect.isfunction(function)
        }
        self._lazy = {code: spans for code in own_code if (spans := _lazy_globals(code))}
        self._earlier: set[_Load] = set()
        self._seconds: defaultdict[str, float] = defaultdict(float)
        self._total_s = 0.0
        self._has_printed = False

    @contextlib.contextmanager
    def measuring(self) -> Iterator[None]:
        """Watch one task, and print the note as soon as the reloads have taken long enough."""
        if self._has_printed or not (self._cached or self._lazy):
            yield
            return
        done = threading.Event()
        thread = threading.Thread(target=self._sample, args=[done], daemon=True)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()
        name = max(self._seconds, key=self._seconds.__getitem__, default="")
        if self._seconds[name] >= max(MIN_S, MIN_SHARE * self._total_s):
            self._has_printed = True
            print(
                f"{RELOADS}{name} again, because caches and globals are reset between tasks. A "
                "function with @mapreduce.per_process runs only once in each process.",
                file=sys.stderr,
            )

    def _sample(self, done: threading.Event) -> None:
        seen: set[_Load] = set()
        before = time.perf_counter()
        while not done.wait(INTERVAL_S):
            now = time.perf_counter()
            loads = self.current_loads()
            seen |= loads
            for name in {name for name, _ in loads & self._earlier}:
                self._seconds[name] += now - before
            self._total_s += now - before
            before = now
        self._earlier |= seen

    def current_loads(self) -> set[_Load]:
        """Return the loads that are in progress in any thread."""
        stacks = map(traceback.walk_stack, sys._current_frames().values())
        return {load for stack in stacks for frame, _ in stack for load in self._loads_in(frame)}

    def _loads_in(self, frame: FrameType) -> Iterator[_Load]:
        code = frame.f_code
        if code in self._cached and (arguments := _plain_arguments(frame)) is not None:
            yield f"{code.co_name}()", hash(arguments)
        for name, span in self._lazy.get(code, {}).items():
            if frame.f_lasti in span and frame.f_globals.get(name) is None:
                yield name, 0


def _plain_arguments(frame: FrameType) -> tuple[object, ...] | None:
    """Return a call's arguments, or None if hashing them could run the user's code."""
    names, args, kwargs, variables = inspect.getargvalues(frame)
    values = tuple(variables.get(name) for name in names)
    is_plain = all(type(value) in IMMUTABLE or isinstance(value, PurePath) for value in values)
    return values if is_plain and not (args or kwargs) else None


def _lazy_globals(code: CodeType) -> dict[str, range]:
    """Return the globals that a function reads and later assigns, with the bytecode in between."""
    if dis.opmap["STORE_GLOBAL"] not in code.co_code[::2]:  # much faster than disassembling
        return {}
    first_reads: dict[str, int] = {}
    spans: dict[str, range] = {}
    for instruction in dis.get_instructions(code):
        name = instruction.argval
        if instruction.opname == "LOAD_GLOBAL":
            first_reads.setdefault(name, instruction.offset)
        elif instruction.opname == "STORE_GLOBAL" and name in first_reads:
            spans.setdefault(name, range(first_reads[name], instruction.offset))
    return spans
