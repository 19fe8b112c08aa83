"""Decides when a restart gives up waiting for the cluster.

Repair takes longer the more keys a store has, so no fixed timeout suits every store.
"""

from collections.abc import Mapping

STALLED_S = 600.0
"""Without --timeout, a wait fails after this many seconds without progress in repair."""


class Patience:
    """The limit of one wait: the user's `timeout_s`, or else `STALLED_S` without progress.

    *Progress* means that some backlog is smaller than ever before in this wait. So work that fails
    and begins again is no progress, and every wait ends.
    """

    def __init__(self, timeout_s: float | None, now: float) -> None:
        self._timeout_s = timeout_s
        self._began_at = self._progress_at = now
        self._smallest: dict[str, int] = {}

    def note(self, backlogs: Mapping[str, int], now: float) -> None:
        """Record the current size of each named repair backlog."""
        for name, left in backlogs.items():
            if left < self._smallest.setdefault(name, left):
                self._smallest[name] = left
                self._progress_at = now

    def exhausted(self, now: float) -> str:
        """Describe the limit that the wait has reached, or return "" if it may continue."""
        if self._timeout_s is None:
            is_stalled = now - self._progress_at >= STALLED_S
            return f"{STALLED_S:g} s without progress" if is_stalled else ""
        is_over = now - self._began_at >= self._timeout_s
        return f"{self._timeout_s:g} s (--timeout)" if is_over else ""
