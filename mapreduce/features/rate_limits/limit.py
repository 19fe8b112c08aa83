"""The class `RateLimit`, and the lines in which its calls wait."""

import contextlib
import math
import numbers
import os
import random
import sys
import threading
import time
from collections import deque
from collections.abc import Iterator
from contextvars import ContextVar
from types import ModuleType
from typing import Any
from weakref import WeakKeyDictionary

from mapreduce.engine.plan.call_counters import WAITED_MS
from mapreduce.engine.plan.task_errors import FinalError
from mapreduce.engine.usercode import current
from mapreduce.errors import JobError
from mapreduce.features.rate_limits import sites
from mapreduce.features.rate_limits.schedule import HORIZON_S, LATE_S

USED_SHARE = 0.95
"""The part of the rate that is used. The rest absorbs jitter."""
_TASKS_BEGIN_IN = "mapreduce.executor.handlers"

_random = random.SystemRandom()  # It leaves the seeded numbers of a task alone.
_blocks: ContextVar[tuple[list["RateLimit"], ...]] = ContextVar("blocks", default=())
"""For each open `with` block, the limits whose call may not have begun yet."""
_created: WeakKeyDictionary[ModuleType, tuple[object, int]] = WeakKeyDictionary()
"""The spec of each module, and the number of limits that its import has created."""


class RateLimit:
    """Spaces calls evenly, so that a whole program stays below a service's rate limit.

    Each `with limit:` or `async with limit:` waits for one turn. All tasks, threads and actions
    of the program share the turns, as do the copies of one object. A task's function can't
    create one. docs/guides/models.md has the rules.

    Args:
        calls: The number of calls that the service allows. 95% of them are used.
        per_s: The period for these calls, in seconds.

    Raises:
        JobError: A number is not positive.

    Examples:
        >>> limit = RateLimit(600, per_s=60)
        >>> with limit:
        ...     print("calling")
        calling
    """

    __slots__ = ("_interval_s", "_name")

    def __init__(self, calls: float, *, per_s: float = 1.0) -> None:
        for name, number in ("calls", calls), ("per_s", per_s):
            if not (isinstance(number, numbers.Real) and 0 < float(number) < math.inf):
                raise JobError(f"{name} of a RateLimit must be a number above 0, not {number!r}")
        self._interval_s = float(per_s / calls / USED_SHARE)
        self._name = _new_name()

    def __enter__(self) -> None:
        line = _line(self, None)
        with _waiting(self) as limits:
            with line.lock:
                while (delay_s := line.take()) != 0:
                    if delay_s is None:
                        line.refill()
                    else:
                        time.sleep(delay_s)
            while len(limits) > 1 and (delay_s := _take_together(limits)):
                time.sleep(delay_s)

    async def __aenter__(self) -> None:
        import asyncio  # most jobs never need it

        line = _line(self, asyncio.get_running_loop())
        with _waiting(self) as limits:
            async with line.lock:
                while (delay_s := line.take()) != 0:
                    if delay_s is None:
                        await asyncio.to_thread(line.refill)
                    else:
                        await asyncio.sleep(delay_s)
            while len(limits) > 1 and (delay_s := await asyncio.to_thread(_take_together, limits)):
                await asyncio.sleep(delay_s)

    def __exit__(self, *error: object) -> None:
        _blocks.set(_blocks.get()[:-1])
        sites.waits.add(running=-1)

    async def __aexit__(self, *error: object) -> None:
        self.__exit__()


def _new_name() -> str:
    """Name a limit by its place among the limits of one import, which every process agrees on."""
    caller = sys._getframe(2)
    frame: Any = caller
    while frame and frame.f_code.co_name != "<module>":
        frame = None if frame.f_globals.get("__name__") == _TASKS_BEGIN_IN else frame.f_back
    if frame is None and current.is_in_task():
        raise FinalError(
            "a RateLimit that a task creates would limit only that task: create it beforehand, at "
            "the top of your file, or build a dict of limits by host there"
        )
    name = str((frame or caller).f_globals.get("__name__"))
    module = sys.modules.get(name) or sys
    spec, count = _created.get(module, (None, 0))
    count = count + 1 if spec is module.__spec__ else 1  # A reload makes a new spec.
    _created[module] = module.__spec__, count
    return f"{name}.{count}".replace("__mp_main__", "__main__").replace("/", ".")


class _Line:
    """The calls of one limit that wait in threads, or in one event loop. The first holds `lock`."""

    def __init__(self, site: sites.Site, name: str, interval_s: float, lock: Any) -> None:
        self.lock = lock
        self._site, self._name, self._interval_s = site, name, interval_s
        self._late_s = max(LATE_S, interval_s / 40)
        self._turns: deque[float] = deque()
        self._count = 1
        self._last_turn = self._ask_at = 0.0
        self._asking_s = math.inf
        """How long the last request for turns took."""

    def take(self) -> float | None:
        """Use a turn and return 0, or return the seconds to sleep, or None if `refill` is due."""
        now = time.monotonic()
        while self._turns and self._turns[0] < now - self._late_s:
            self._turns.popleft()
        if not self._turns:
            return self._ask_at - now if self._ask_at > now else None
        if self._turns[0] > now:
            return self._turns[0] - now
        self._turns.popleft()
        return 0

    def refill(self) -> None:
        """Reserve turns: twice as many as before if the calls have kept up, and otherwise half."""
        asked_at = time.monotonic()
        count = self._count * 2 if asked_at < self._last_turn + LATE_S / 2 else self._count // 2
        self._count = count = max(1, min(count, int(LATE_S / self._interval_s)))
        delay_s = self._site.reserve(self._name, self._interval_s, count)
        first = time.monotonic() + delay_s
        previous_s, self._asking_s = self._asking_s, time.monotonic() - asked_at
        if delay_s > HORIZON_S:
            # Many processes may wait, and must not all ask for every turn.
            self._ask_at = first - HORIZON_S * _random.uniform(0.25, 1)
        elif self._asking_s <= previous_s + self._late_s:  # A late answer may name past turns.
            self._turns.extend(first + index * self._interval_s for index in range(count))
            self._last_turn = self._turns[-1]


_lines: dict[Any, dict[tuple[sites.Site, str, float], _Line]] = {}
"""The lines of each event loop, and under None those of threads."""
os.register_at_fork(after_in_child=_lines.clear)


def _line(limit: RateLimit, loop: Any) -> _Line:
    if loop not in _lines:
        for closed in [other for other in list(_lines) if other and other.is_closed()]:
            _lines.pop(closed, None)
    lines = _lines.setdefault(loop, {})
    site = sites.of_call()
    if (key := (site, limit._name, limit._interval_s * site.shares)) not in lines:
        lock = sys.modules["asyncio"].Lock() if loop else threading.Lock()
        lines.setdefault(key, _Line(*key, lock))
    return lines[key]


_taking_together: dict[int, Any] = {}
"""A lock for each process, because a fork may copy one that is held."""


def _take_together(limits: list[RateLimit]) -> float:
    """Take a turn of all nested limits at one moment and return 0, or return the seconds to sleep.

    Calls that have waited for an inner limit may leave in a burst, as seen by an outer one. So they
    also need turns from a second schedule of each limit, which are reserved only once all are free.
    """
    site = sites.of_call()
    intervals = {f"{one._name}.{len(limits)}": one._interval_s * site.shares for one in limits}
    with _taking_together.setdefault(os.getpid(), threading.Lock()):
        if (delay_s := max(site.reserve(*item, 0) for item in intervals.items())) > 0:
            return delay_s
        delay_s = max(site.reserve(*item, 1) for item in intervals.items())
        return delay_s if delay_s > LATE_S / 2 else 0  # Another process may have been quicker.


@contextlib.contextmanager
def _waiting(limit: RateLimit) -> Iterator[list[RateLimit]]:
    """Account for a wait, and then open the limit's block. Yield all limits of the next call."""
    outer, began = _blocks.get(), time.monotonic()
    limits = [*outer[-1], limit] if outer else [limit]
    if outer:
        outer[-1].clear()
    sites.waits.add(waiting=1, running=-len(outer))
    try:
        yield limits
    finally:
        sites.waits.add(waiting=-1, running=len(outer))
    current.count_in_task(WAITED_MS, math.ceil((time.monotonic() - began) * 1000))
    sites.waits.add(running=1)
    _blocks.set((*outer, limits))
