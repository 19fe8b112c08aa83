"""Hands out turns: in memory for a master or a Spark process, and in files for one machine."""

import fcntl
import os
import struct
import time
from collections.abc import Callable
from pathlib import Path

Reserve = Callable[[str, float, int], float]
"""Takes a limit's name, the interval between its turns, and the number of turns to reserve.

It returns the seconds until the first turn. If these exceed `HORIZON_S`, nothing is reserved.
"""

HORIZON_S = 2.0
"""How far ahead turns begin. This bounds what a killed task wastes, and a new master must skip."""
LATE_S = 0.025
"""A turn that is older is not used, because the calls after a pause would come in a burst."""
_PRUNE_S = 60.0
_TIME = struct.Struct("d")


def _reserved(free_at: float, now: float, duration_s: float) -> tuple[float, float]:
    """Return the delay of the first turn, and the new `free_at`.

    A caller that is only slightly late continues the old rhythm, so that asking costs no turns.

    >>> _reserved(10.5, now=10.0, duration_s=1.0), _reserved(3.0, now=10.0, duration_s=1.0)
    ((0.5, 11.5), (0.0, 11.0))
    """
    first = free_at if free_at > now - LATE_S / 2 else now
    return first - now, first + duration_s if first - now <= HORIZON_S else free_at


class Schedule:
    """The next free turn of each limit. `earliest` returns that time for a new limit's interval."""

    def __init__(self, earliest: Callable[[float], float]) -> None:
        self._earliest = earliest
        self._free_at: dict[str, float] = {}
        self._pruned_at = time.monotonic()

    def reserve(self, name: str, interval_s: float, count: int) -> float:
        now = time.monotonic()
        if now > self._pruned_at + _PRUNE_S:
            kept = ((key, at) for key, at in list(self._free_at.items()) if at > self._pruned_at)
            self._free_at, self._pruned_at = dict(kept), now
        free_at = self._free_at.get(name) or self._earliest(interval_s)
        delay_s, self._free_at[name] = _reserved(free_at, now, interval_s * count)
        return delay_s


def after_takeover() -> Schedule:
    """Return a master's schedule, which begins after the turns that an earlier master has given."""
    began = time.monotonic()
    return Schedule(lambda interval_s: began + HORIZON_S + LATE_S * 2 + min(interval_s, 60))


def reserve_in_folder(folder: str, name: str, interval_s: float, count: int) -> float:
    """Reserve turns through a locked file. All processes of a machine share the monotonic clock."""
    Path(folder).mkdir(0o700, exist_ok=True)
    descriptor = os.open(Path(folder, name), os.O_RDWR | os.O_CREAT, 0o600)
    with open(descriptor, "r+b", buffering=0) as file:  # noqa: PTH123
        fcntl.flock(file, fcntl.LOCK_EX)
        (free_at,) = _TIME.unpack(file.read(_TIME.size) or _TIME.pack(0))
        delay_s, free_at = _reserved(free_at, time.monotonic(), interval_s * count)
        os.pwrite(descriptor, _TIME.pack(free_at), 0)
        fcntl.flock(file, fcntl.LOCK_UN)  # A process that is forked meanwhile would keep the lock.
        return delay_s
