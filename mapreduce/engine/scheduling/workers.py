"""The live workers, and an index of the free ones.

A worker is free if it has an idle slot or may prefetch a task. Free workers are in buckets by their
number of idle slots (negative where tasks wait), so that the one with the most is found quickly.
Workers in the same bucket take turns.
"""

import math
from collections import Counter, OrderedDict
from collections.abc import Collection, Iterator, Mapping, Sequence

from mapreduce.engine.scheduling.events import WorkerReported
from mapreduce.engine.scheduling.task_table import Worker

GONE_LIMIT = 1_000
"""The maximum number of lost or stopped workers that are remembered."""


class Workers:
    """All live workers of a cluster; `len` counts them."""

    def __init__(self, node_hosts: Mapping[str, str]) -> None:
        self.hosts = dict(node_hosts)
        """Store node -> its machine, where known."""
        self.usable = 0
        """The number of workers that are not draining."""
        self.slots = 0
        """The total slots of the workers that are not draining."""
        self.free_nodes: Counter[str] = Counter()
        """Store node -> number of free workers attached to it."""
        self.free_hosts: Counter[str] = Counter()
        """Machine -> number of free workers on it."""
        self.done: Counter[str] = Counter()
        """The number of winning attempts by worker name, including workers that are gone."""
        self.failed: Counter[str] = Counter()
        """The number of failed attempts by worker name, including workers that are gone."""
        self._gone: dict[str, Worker] = {}
        """The last workers that left or were lost, in their last state."""
        self._by_name: dict[str, Worker] = {}
        """The live workers, ordered by the time of their last report, oldest first."""
        self._by_idle_slots: dict[int, OrderedDict[str, Worker]] = {}
        self._nodes: Counter[str] = Counter()
        self._hosts: Counter[str] = Counter()

    def __len__(self) -> int:
        return len(self._by_name)

    def __iter__(self) -> Iterator[Worker]:
        return iter(self._by_name.values())

    def get(self, name: str) -> Worker | None:
        return self._by_name.get(name)

    def report(self, event: WorkerReported, now: float) -> Worker:
        """Add or update a worker from its report."""
        worker = self._by_name.pop(event.worker, None) or Worker(event.worker, draining=True)
        self._by_name[worker.name] = worker
        self._gone.pop(worker.name, None)
        worker.seen_at = now
        worker.strikes = 0
        if event.node and event.host:
            self.hosts[event.node] = event.host
        host = event.host or self.hosts.get(event.node, "")
        worker.prefetch, worker.capacity = event.prefetch, event.capacity
        indexed = (event.node, host, event.slots, event.draining)
        if indexed != (worker.node, worker.host, worker.slots, worker.draining):
            self._move(worker, None)
            self._count(worker, -1)
            worker.node, worker.host, worker.slots, worker.draining = indexed
            self._count(worker, 1)
            self.reindex(worker)
        return worker

    def remove(self, name: str) -> Worker | None:
        worker = self._by_name.pop(name, None)
        if worker:
            self._move(worker, None)
            self._count(worker, -1)
            self._gone[name] = worker
            while len(self._gone) > GONE_LIMIT:
                self.forget(next(iter(self._gone)))
        return worker

    def forget(self, name: str) -> None:
        """Drop all that is known of a worker, if it is gone."""
        if name in self._gone:
            del self._gone[name], self.done[name], self.failed[name]

    def strike(self, now: float, timeout_s: float, strikes: int) -> list[str]:
        """Count the workers' missed heartbeats, and return the names of those now lost.

        A worker gets one strike per `timeout_s / strikes` of silence, and is lost at `strikes`.
        """
        lost: list[str] = []
        oldest = next(iter(self._by_name.values()), None)
        if oldest is None or oldest.seen_at >= now - timeout_s / strikes:
            return lost
        limits = [now - timeout_s * number / strikes for number in range(1, strikes + 1)]
        for worker in self._by_name.values():
            missed = sum(worker.seen_at < limit for limit in limits)
            if not missed:
                break
            worker.strikes = missed
            self.reindex(worker)
            if missed == strikes:
                lost.append(worker.name)
        return lost

    def excuse(self, seconds: float, now: float) -> None:
        """Extend every worker's heartbeat deadline after the driver was paused for `seconds`."""
        for worker in self._by_name.values():
            worker.seen_at = min(now, worker.seen_at + seconds)

    def gone(self) -> Iterator[Worker]:
        """Return the workers that were lost or signed off. Only lost workers have strikes."""
        return iter(self._gone.values())

    def names(self) -> Iterator[str]:
        """Return the names of the workers that are not draining."""
        return (worker.name for worker in self if not worker.draining)

    def any_but(self, names: Collection[str]) -> bool:
        """Return whether some worker outside `names` is not draining."""
        return any(name not in names for name in self.names())

    # Locations -----------------------------------------------------------------------------------

    def any_on(self, nodes: Collection[str]) -> bool:
        """Return whether a usable worker is attached to one of `nodes`."""
        return any(node in self._nodes for node in nodes)

    def hosts_of(self, nodes: Collection[str]) -> tuple[str, ...]:
        """Return the distinct hosts of `nodes` that have a usable worker."""
        known = (self.hosts.get(node) for node in nodes)
        return tuple({host: None for host in known if host and host in self._hosts})

    def nearest(self, candidates: Sequence[Worker], nodes: Collection[str]) -> Worker:
        """Return a candidate attached to one of `nodes`, else on their hosts, else the first."""
        hosts = self.hosts_of(nodes)
        return max(candidates, key=lambda worker: (worker.node in nodes, worker.host in hosts))

    # Free workers --------------------------------------------------------------------------------

    @property
    def any_free(self) -> bool:
        return bool(self._by_idle_slots)

    def most_idle_first(
        self, barred: Collection[str] = (), min_idle: float = -math.inf
    ) -> Iterator[Worker]:
        """Yield the free workers with at least `min_idle` idle slots, most idle first.

        Workers named in `barred` are skipped.
        """
        for idle in sorted(self._by_idle_slots, reverse=True):
            if idle < min_idle:
                return
            for name, worker in self._by_idle_slots[idle].items():
                if name not in barred:
                    yield worker

    def most_idle(self, barred: Collection[str]) -> Worker | None:
        """Return the free worker outside `barred` with the most idle slots, or None."""
        return next(self.most_idle_first(barred), None)

    def reindex(self, worker: Worker) -> None:
        """Update the index after a change of the worker's idle slots."""
        bucket = worker.idle if worker.is_free else None
        if bucket != worker.idle_bucket and worker.name in self._by_name:
            self._move(worker, bucket)

    def _count(self, worker: Worker, by: int) -> None:
        if not worker.draining:
            self.usable += by
            self.slots += by * worker.slots
            _add(self._nodes, worker.node, by)
            _add(self._hosts, worker.host, by)

    def _move(self, worker: Worker, bucket: int | None) -> None:
        """Move a worker to `bucket` in the index of free workers, or remove it if that is None."""
        if (before := worker.idle_bucket) is not None:
            del self._by_idle_slots[before][worker.name]
            if not self._by_idle_slots[before]:
                del self._by_idle_slots[before]
        if bucket is not None:
            self._by_idle_slots.setdefault(bucket, OrderedDict())[worker.name] = worker
        if change := (bucket is not None) - (before is not None):
            _add(self.free_nodes, worker.node, change)
            _add(self.free_hosts, worker.host, change)
        worker.idle_bucket = bucket


def _add(counter: Counter[str], location: str, count: int) -> None:
    """Add `count`, and drop an entry that reaches 0. An unknown location ("") is not counted."""
    if location:
        counter[location] += count
        if not counter[location]:
            del counter[location]
