"""Runs the chunk collector and the folder census in a background thread.

The census measures the folders that have rules. Every node has this thread, but it only
works on one of them: the first by name among the members that are up.

The interval between the collector's rounds is a quarter of `reap_after_s` or of `keep_deleted_s`,
whichever is shorter. If a census fails, the previous sizes remain in use.
"""

import logging
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from dynamo.config import ClusterConfig
from dynamo.errors import DynamoError
from dynamo.files.catalog import census
from dynamo.files.catalog.collector import GarbageCollector
from dynamo.files.catalog.leases import MIN_LEASE_S
from dynamo.net.client import Client
from dynamo.protocol.node import Node
from dynamo.values.cluster import Phase

log = logging.getLogger("dynamo.collector")

DEFAULT_S = 3600.0
"""The duration used instead of `reap_after_s` when that setting is 0 (never reap)."""
POLL_S = 5.0
"""How often the nodes are asked whether space is running out."""
SECOND_SCAN_S = 30.0
"""The maximum time between the scan that finds unused chunks and the scan that deletes them."""
REST = 4
"""The collector's minimum pause after a round, as a multiple of the round's duration."""
CENSUS_REST = 10
"""The minimum pause after a folder census, as a multiple of the census's duration."""


def lease_s(config: ClusterConfig) -> float:
    """Return how long an upload's lease lasts without renewal."""
    return max(config.reap_after_s or DEFAULT_S, MIN_LEASE_S)


def keep_deleted_s(config: ClusterConfig) -> float:
    """Return how long deleted files can still be restored."""
    configured = config.keep_deleted_s
    return (config.reap_after_s or DEFAULT_S) if configured is None else configured


@contextmanager
def collecting(config: ClusterConfig, node: Callable[[], Node]) -> Iterator[None]:
    """Run the collector's thread during the `with` block.

    `node` returns the current `Node`, which the driver may replace at any time.
    """
    service = _Service(config, node)
    threading.Thread(target=service.run, name="collector", daemon=True).start()
    try:
        yield
    finally:
        service.stop()


class _Service:
    def __init__(self, config: ClusterConfig, node: Callable[[], Node]) -> None:
        self._config = config
        self._node = node
        self._lease_s = lease_s(config)
        self._keep_s = keep_deleted_s(config)
        self._interval_s = max(min(self._lease_s, self._keep_s or self._lease_s), MIN_LEASE_S) / 4
        self._due_at = time.monotonic() + min(self._interval_s, 10 * SECOND_SCAN_S)
        self._stopped = threading.Event()
        self._addresses: list[str] = []
        self._parts: tuple[Client, GarbageCollector] | None = None
        self._is_failing = False
        self._census_at = 0.0
        self._census_fails = False

    def run(self) -> None:
        took_s = 0.0
        while not self._stopped.wait(max(min(POLL_S, self._interval_s), REST * took_s)):
            began_at = time.monotonic()
            try:
                self._collect_if_due()
            except DynamoError as error:
                self._note_failure(error)
                began_at = time.monotonic()  # time spent waiting for nodes needs no pause
            except Exception:
                log.exception("the collector has failed, and will try again")
            took_s = time.monotonic() - began_at

    def stop(self) -> None:
        self._stopped.set()
        self._disconnect()

    def _collect_if_due(self) -> None:
        """Run the census and the collector if they are due and this node is responsible."""
        node = self._node()
        view = node.view
        up = node.members.up
        members = view.table.live
        if view.me != min((name for name in members if name in up or name == view.me), default=""):
            return
        table = view.table
        if table.phase is Phase.SWITCHING:  # new owners may lack a write that an old one has
            return
        known = view.cluster.members
        client, collector = self._connected([known[name].address for name in members])
        if client.person and time.monotonic() >= self._census_at:
            self._take_census(client)
        statuses = client.status().values()
        is_short = any(
            _is_low_on_space(status) for status in statuses if not isinstance(status, str)
        )
        if not is_short and time.monotonic() < self._due_at:
            return
        self._due_at = time.monotonic() + self._interval_s
        epoch = table.ring_version.epoch
        done = collector.collect(
            is_short_of_space=is_short,
            has_same_owners=lambda: self._node().view.ring.epoch == epoch,
        )
        self._is_failing = False
        if done.waiting:
            self._due_at = min(self._due_at, time.monotonic() + SECOND_SCAN_S)
        if done.leases or done.deleted_files or done.chunks:
            log.info(
                "collected%s: %d silent uploads, %d deleted files, %d chunks",
                " (space is running out)" if is_short else "",
                *done[:3],
            )

    def _take_census(self, client: Client) -> None:
        began_at = time.monotonic()
        try:
            census.take(client)
        except DynamoError as error:
            if not self._census_fails and not self._stopped.is_set():
                log.warning("folders with rules can't be counted or protected: %s", error)
            self._census_fails = True
        else:
            self._census_fails = False
            self._census_at = time.monotonic() + CENSUS_REST * (time.monotonic() - began_at)

    def _note_failure(self, error: DynamoError) -> None:
        if not self._is_failing and not self._stopped.is_set():
            log.warning("unnamed chunks are not deleted until all replicas answer: %s", error)
        self._is_failing = True

    def _connected(self, addresses: list[str]) -> tuple[Client, GarbageCollector]:
        """Return the client and its collector, recreating both if `addresses` has changed."""
        if self._parts is None or addresses != self._addresses:
            self._disconnect()
            config = self._config
            client = Client(addresses, silence_s=config.timeout_s, cluster=config.required_name)
            self._addresses = addresses
            self._parts = client, GarbageCollector(client, self._lease_s, self._keep_s)
        return self._parts

    def _disconnect(self) -> None:
        if self._parts:
            self._parts[0].close()


def _is_low_on_space(status: Mapping[str, Any]) -> bool:
    return status.get("disk", {}).get("space", "ok") != "ok"  # type: ignore[no-any-return]
