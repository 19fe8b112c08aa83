"""Background eviction, with which the leading master keeps the cache within its limits."""

import logging
import time
from collections.abc import Callable, Sequence
from fnmatch import fnmatchcase
from typing import Any, ParamSpec, Protocol, TypeVar

import gevent
from gevent.event import Event

from dynamo.errors import DynamoError
from dynamo.store import Store
from mapreduce.features.reuse.cluster import eviction
from mapreduce.features.reuse.cluster.entries import RUNS, CacheEntry, Limits, job_of
from mapreduce.features.reuse.cluster.eviction import Cleared

P = ParamSpec("P")
T = TypeVar("T")

log = logging.getLogger("mapreduce.master")

ROUND_S = 600.0
FIRST_ROUND_S = 20.0
"""The delay before a new leader's first eviction, which lets it resume running jobs first."""
TIME_SHARE = 0.05
"""The maximum fraction of time spent on eviction rounds, each of which reads all entries."""


class Threads(Protocol):
    """The interface to `mapreduce.cluster.master.threads`, which runs blocking calls."""

    def call(self, function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T: ...


class CacheKeeper:
    """Evicts cache entries periodically, and after each run that has used the cache.

    `ended_runs` returns the runs that have ended, but whose final records may not be stored yet.
    Use the keeper only in the master's gevent thread.
    """

    def __init__(
        self,
        store: Store,
        threads: Threads,
        limits: Limits,
        ended_runs: Callable[[], Sequence[str]],
    ) -> None:
        self.limits = limits
        self._store = store
        self._threads = threads
        self._ended_runs = ended_runs
        self._is_due = Event()

    def evict_soon(self) -> None:
        self._is_due.set()

    def usage(self) -> dict[str, Any]:
        return {
            "limit_bytes": self.limits.size_bytes,
            "limit_age_s": self.limits.age_s,
            "jobs": self._threads.call(eviction.usage, self._store, self._ended_runs()),
        }

    def clear(self, patterns: Sequence[str], owner: str | None) -> Cleared:
        """Remove the entries of jobs that match `patterns`, and belong to `owner` if given."""

        def is_chosen(entry: CacheEntry) -> bool:
            matches = any(fnmatchcase(job_of(entry.run), pattern) for pattern in patterns)
            return matches and owner in (None, entry.owner)

        return self._threads.call(eviction.clear, self._store, is_chosen, self._ended_runs())

    def run(self) -> None:
        self._is_due.wait(FIRST_ROUND_S)
        while True:
            self._is_due.clear()
            began_at = time.monotonic()
            self._threads.call(self._evict, self._ended_runs())
            gevent.sleep(min(ROUND_S, (time.monotonic() - began_at) / TIME_SHARE))
            self._is_due.wait(ROUND_S)

    def _evict(self, ended: Sequence[str]) -> None:
        try:
            if any(self._store.list(RUNS, limit=1)):
                eviction.evict(self._store, self.limits, time.time(), ended)
        except (DynamoError, OSError) as error:
            log.warning("can't evict from the cache, retrying later: %s", error)
