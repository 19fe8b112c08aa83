"""Runs a client workload on a real cluster and records all its operations.

The history has the simulation's format (`dynamo.simulation.history`), so the same checkers apply. A
write is identified by its client timestamp. A recorded client therefore builds its own messages. It
also keeps the raw replies, which contain the versions and dots that a get returned.
"""

import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from random import Random
from threading import Event, Lock

from dynamo.errors import Overloaded, QuorumFailed, Unreachable
from dynamo.net.client import Client, calls
from dynamo.protocol.messages import Get, GetReply, Item, Message, Put, PutReply
from dynamo.protocol.overtaken import OvertakenPut
from dynamo.protocol.settings import Settings
from dynamo.simulation.history import History, Operation
from dynamo.values.versions import Siblings
from tests.support.waiting import wait_until

UNKNOWN_DELIVERIES = 1_000_000
"""The delivery count that stands for "unknown", for a write that may have been resent."""


class Recorder:
    """A thread-safe recorder of the operations of all clients."""

    def __init__(self) -> None:
        self.history = History()
        self._lock = Lock()
        self._kills: list[tuple[float, float]] = []
        """The start and end time of each node kill."""
        self._clock_began_at = time.time() - time.monotonic()
        self._writes: dict[float, Operation] = {}
        """The recorded operations, keyed by client timestamp."""
        recorder = self

        class RecordedRounds(OvertakenPut):
            def next_round(self, put, reply, now, wall):
                if not self.rounds:  # later rounds of the put may use new timestamps
                    self.written_at = put.written_at
                following = super().next_round(put, reply, now, wall)
                with recorder._lock:
                    operation = recorder._writes.get(self.written_at)
                    if operation is None:  # the put comes from an unrecorded client
                        return following
                    return recorder.history.next_round(operation, reply, following)

        calls.OvertakenPut = RecordedRounds

    def begin(self, operation: Operation, skew_s: float) -> None:
        """Record the start of an operation by a client whose clock is off by `skew_s`."""
        with self._lock:  # keeps the history ordered by start time
            self.history.begin(operation, time.monotonic(), self._clock_began_at + skew_s)
            self._writes[operation.written_at] = operation

    def crashed(self, since: float) -> None:
        """Record that a node was killed between `since` and now."""
        now = time.monotonic()
        self.history.crashed_at.append(now)
        self._kills.append((since, now))

    @property
    def done(self) -> int:
        """How many operations have succeeded."""
        return sum(operation.succeeded for operation in list(self.history.operations))

    def count_deliveries(self) -> None:
        """Record how many times each write may have reached a coordinator.

        Clients and nodes resend a request after a long silence or a node restart. A write was
        therefore delivered exactly once if it was answered quickly, no node was killed meanwhile,
        and no other write overtook it.
        """
        for op in self.history.of_kind("put", "delete"):
            ended_at = op.ended_at if op.succeeded and op.ended_at else float("inf")
            killed = any(op.began_at <= to and since <= ended_at for since, to in self._kills)
            was_quick = ended_at - op.began_at < Settings().resend_s
            once = was_quick and not killed and len(op.times) == 1 and not op.overtaken
            self.history.deliveries[op.key, op.written_at] = 1 if once else UNKNOWN_DELIVERIES


class RecordedClient:
    """A thread-safe client that records its operations in a history."""

    def __init__(
        self,
        name: str,
        addresses: list[str],
        recorder: Recorder,
        *,
        prefer: str = "",
        timeout_s: float = 2.0,
        skew_s: float = 0.0,
    ) -> None:
        self.name = name
        self._recorder = recorder
        self._skew_s = skew_s
        self._client = _MessageClient(addresses, prefer=prefer or None, timeout_s=timeout_s)

    def close(self) -> None:
        self._client.close()

    def perform(self, operation: Operation) -> Operation:
        """Perform `operation` and record its outcome. A failed write may still take effect."""
        operation.client = self.name
        self._recorder.begin(operation, self._skew_s)
        try:
            self._do(operation)
        except (QuorumFailed, Unreachable, Overloaded):
            operation.ended_at = time.monotonic()
        else:
            operation.ended_at = time.monotonic()
            operation.succeeded = True
        return operation

    def _do(self, op: Operation) -> None:
        if op.kind == "list":
            op.listed = list(self._client.list(op.key))
            return
        if op.kind == "get":
            reply = self._client.ask(lambda id: Get(id, (op.key,), r=op.r), op)
            assert isinstance(reply, GetReply)
            (op.siblings,) = reply.siblings
        else:
            reply = self._client.ask(
                lambda id: Put(
                    id, (Item(op.key, op.value, op.context),), op.written_at, first_try=True
                ),
                op,
            )
            assert isinstance(reply, PutReply)
        op.nodes = reply.nodes


class _MessageClient(Client):
    def ask(self, make: Callable[[int], Get | Put], op: Operation) -> Message:
        """Send the message that `make` builds from a new request id, and return the reply."""
        id = next(self._ids)
        # Requests with different timeouts are not coalesced. Puts in one batch would get one time,
        # and the checkers could not tell them apart.
        return self._ask(op.kind, op.key, make(id), self._timeout_s + id % 1000 * 1e-6)


class Workload:
    """Threads that do random operations on a few keys, through several clients, until `stop`."""

    def __init__(
        self,
        recorder: Recorder,
        clients: list[RecordedClient],
        keys: list[str],
        seed: int,
        *,
        threads: int = 2,
        pause_s: float = 0.02,
    ) -> None:
        self._recorder = recorder
        self._keys = keys
        self._pause_s = pause_s
        self._stopping = Event()
        self._pool = ThreadPoolExecutor(threads * len(clients))
        self._ends: list[Future[None]] = [
            self._pool.submit(self._run, client, f"{client.name}.{number}", seed)
            for client in clients
            for number in range(threads)
        ]

    def go_on(self, operations: int) -> None:
        """Wait until this many more operations have succeeded."""
        enough = self._recorder.done + operations
        self.wait_until(lambda: self._recorder.done >= enough, f"{operations} more operations")

    def wait_until(self, condition: Callable[[], object], what: str) -> None:
        """Wait until `condition` holds, but raise a workload thread's exception immediately."""
        wait_until(lambda: self._raise_failures() or condition(), what)

    def stop(self) -> None:
        """Stop the workload and wait for its pending operations."""
        self._stopping.set()
        self._pool.shutdown()
        self._raise_failures()

    def _raise_failures(self) -> None:
        for end in self._ends:
            if end.done():
                end.result()

    def _run(self, client: RecordedClient, thread: str, seed: int) -> None:
        random = Random(f"{seed}/{thread}")
        for operation in self._script(random, thread, client):
            client.perform(operation)
            if self._stopping.wait(random.expovariate(1 / self._pause_s)):
                return

    def _script(self, random: Random, thread: str, client: RecordedClient) -> Iterator[Operation]:
        """Yield conflicting operations, including blind writes and writes with reused contexts."""
        readings: dict[str, Siblings] = {}
        number = 0
        while True:
            number += 1
            key = random.choice(self._keys)
            operation = _choose(random, key, f"{thread}.{number}".encode(), readings)
            yield operation
            if operation.kind == "get" and operation.siblings is not None:
                readings[key] = operation.siblings


def _choose(random: Random, key: str, value: bytes, readings: dict[str, Siblings]) -> Operation:
    choice = random.random()
    if choice < 0.02:
        return Operation("list", "key")
    if choice < 0.20:
        return Operation("put", key, value)
    if choice < 0.23:
        return Operation("delete", key)
    reading = readings.get(key)
    if reading is None or choice < 0.50:
        return Operation("get", key)
    if random.random() < 0.8:  # otherwise reuse the stale context, like a careless program
        del readings[key]
    saw = tuple(version.written_at for version in reading.versions)
    if choice < 0.90:
        return Operation("put", key, value, reading.context, saw)
    return Operation("delete", key, None, reading.context, saw)
