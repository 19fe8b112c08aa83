"""Queues clients' bulk requests until the admission controller lets them start.

Clients are served round-robin, so a small download does not wait behind large uploads. The
client of a queued request receives regular `Progress` notices, so that it neither times out
nor asks another node. A request always starts once it has waited for its `may_wait_s`.
"""

import math
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any

import msgspec

from dynamo.protocol.admission.controller import Controller
from dynamo.protocol.admission.costs import BulkRequest, Costs, size_bytes
from dynamo.protocol.messages import (
    Envelope,
    ErrorReason,
    Get,
    GetReply,
    Handlers,
    ListKeys,
    Message,
    Progress,
)
from dynamo.protocol.settings import Settings

CHECK_S = 0.1
"""How often queued requests are checked for deadlines and for due `Progress` notices."""
REPORTS = 8
"""The number of `Progress` notices sent for a queued request per timeout period."""
STEP_BYTES = 8 << 20
"""The approximate limit on the total cost of the bulk requests that one step starts."""
KEY_BYTES = 256
"""The estimated memory use of one key in a queued request, excluding its value."""


@dataclass(eq=False)
class _Waiting:
    envelope: Envelope
    request: BulkRequest
    arrived_at: float
    held_bytes: int
    reported_at: float = -math.inf


class BulkQueue:
    """A node's queue of bulk requests. The `coordinate` handlers start the admitted requests."""

    def __init__(self, controller: Controller, settings: Settings, coordinate: Handlers) -> None:
        self._controller = controller
        self._settings = settings
        self._coordinate = coordinate
        self._costs = Costs()
        self._queues: dict[str, deque[_Waiting]] = {}
        """Each client's queued requests, with clients in round-robin order. No queue is empty."""
        self.waiting = 0
        self._held_bytes = 0
        self._check_at = -math.inf
        self.idle_until = math.inf

    @property
    def is_in_use(self) -> bool:
        """Whether an application is active, or requests are still queued.

        The queue stays in use until it drains, because a stalled application can look inactive.
        """
        return bool(self._controller.latency_s or self._queues)

    def takes(self, envelope: Envelope) -> bool:
        """Return whether `envelope` is a bulk request that should go through the queue."""
        may_wait = envelope.may_wait_s > CHECK_S and self.is_in_use
        return may_wait and isinstance(envelope.message, BulkRequest)

    def add(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        """Queue a request, or decline it if the queue is full. It may still start in this step."""
        request: BulkRequest = envelope.message  # type: ignore[assignment]
        limits = self._settings
        if self.waiting >= limits.pending_limit or self._held_bytes >= limits.pending_bytes:
            detail = (
                f"{self.waiting:,} bulk requests wait on {envelope.receiver}; send fewer requests "
                "at a time"
            )
            return [envelope.decline(ErrorReason.OVERLOADED, detail)]
        if not self._queues:
            self._controller.resume(now)
        keys = 1 if isinstance(request, ListKeys) else len(request.keys)
        waiting = _Waiting(envelope, request, now, keys * KEY_BYTES + size_bytes(request))
        self._queues.setdefault(envelope.sender, deque()).append(waiting)
        self._count(waiting, +1)
        self.idle_until = -math.inf
        return []

    def on_answered(self, request: Envelope, reply: Message, now: float) -> None:
        if isinstance(request.message, Get) and isinstance(reply, GetReply):
            self._costs.learn(request.message, reply)
        self._controller.end((request.sender, reply.id), now)
        if self._queues:
            self.idle_until = min(self.idle_until, self._controller.retry_at)

    def take_returnable(self) -> list[Envelope]:
        """Remove and return the queued requests that are marked `may_return`."""
        return [entry.envelope for entry in self._take(lambda entry: entry.envelope.may_return)]

    def status(self) -> dict[str, Any]:
        controller = self._controller
        return {
            "target_ms": 1000 * controller.target_s,
            "application_p99_ms": round(1000 * controller.latency_s, 3),
            "yields": controller.is_late,
            "waiting": self.waiting,
            "rested_s": controller.rested_s,
        }

    def next_wake(self) -> float:
        return self.idle_until

    def tick(self, now: float) -> Iterable[Envelope]:
        """Start the requests that are admitted or due, and send `Progress` for the rest."""
        if now < self.idle_until:
            return []
        sent = list(self._begin_admitted(now))
        if now >= self._check_at:
            self._check_at = now + CHECK_S
            for entry in self._take(lambda entry: self._deadline(entry) <= self._check_at):
                sent += self._begin(entry, entry.request, now)
            sent += self._report(now)
        self.idle_until = min(self.idle_until, self._check_at) if self._queues else math.inf
        return sent

    def _begin_admitted(self, now: float) -> Iterator[Envelope]:
        controller = self._controller
        left_bytes = STEP_BYTES
        while self._queues and left_bytes > 0:
            client, queue = next(iter(self._queues.items()))
            request, cost_bytes = self._costs.fit(queue[0].request, controller.window_bytes)
            if not controller.admit((client, request.id), cost_bytes, now):
                self.idle_until = controller.retry_at
                return
            left_bytes -= cost_bytes
            admitted = self._queues.pop(client).popleft()
            if queue:
                self._queues[client] = queue
            self._count(admitted, -1)
            yield from self._begin(admitted, request, now)

    def _begin(self, entry: _Waiting, request: BulkRequest, now: float) -> Iterator[Envelope]:
        if waited_s := now - entry.arrived_at:
            yield entry.envelope.reply(Progress(request.id))
        if entry.envelope.may_wait_s < request.timeout_s:
            # The caller set a fixed timeout, so the time in the queue counts against it.
            if waited_s >= request.timeout_s:
                detail = f"it waited on {entry.envelope.receiver} for {waited_s:.1f} s"
                yield entry.envelope.decline(ErrorReason.OVERLOADED, detail)
                return
            request = msgspec.structs.replace(request, timeout_s=request.timeout_s - waited_s)
        envelope = msgspec.structs.replace(entry.envelope, message=request)
        yield from self._coordinate[type(request)](envelope, now)

    def _deadline(self, entry: _Waiting) -> float:
        """Return when a queued request must start at the latest.

        The wait is capped because the reaper assumes that no write takes `reap_after_s`.
        """
        max_wait_s = self._settings.reap_after_s / 2 or math.inf
        return entry.arrived_at + min(max_wait_s, entry.envelope.may_wait_s)

    def _report(self, now: float) -> Iterator[Envelope]:
        for queue in self._queues.values():
            for entry in queue:
                if now >= entry.reported_at + entry.request.timeout_s / REPORTS:
                    entry.reported_at = now
                    yield entry.envelope.reply(Progress(entry.request.id))

    def _take(self, is_taken: Callable[[_Waiting], bool]) -> list[_Waiting]:
        taken = [entry for queue in self._queues.values() for entry in queue if is_taken(entry)]
        for entry in taken:
            queue = self._queues[entry.envelope.sender]
            queue.remove(entry)
            self._count(entry, -1)
            if not queue:
                del self._queues[entry.envelope.sender]
        return taken

    def _count(self, entry: _Waiting, sign: int) -> None:
        self.waiting += sign
        self._held_bytes += sign * entry.held_bytes
