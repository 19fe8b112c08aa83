"""Tracks the requests and replies of one caller, which is a client or another node."""

import math
import time
from collections.abc import Callable, Sequence

import gevent.event

from dynamo.net import wire
from dynamo.net.server.metrics import Begun, Metrics
from dynamo.net.transport.queue import Budget, EnvelopeQueue
from dynamo.net.transport.waiting import wait_for
from dynamo.net.wire import NO_CONNECTION, ConnectionId
from dynamo.protocol.messages import Envelope, ErrorReason, ErrorReply, Message, Progress

APPLICATION_S = 1.0
"""How long after an application (non-bulk) request its client is expected to send another."""

OnAnswered = Callable[[Envelope, Message, float], None]
"""A callback that takes a client's request, its reply and the request's arrival time."""


class Session:
    """The unanswered requests of a caller, and the replies that it has not fetched.

    `budget` limits the waiting replies of all sessions that share it. Only client requests are
    timed, because requests between nodes are made on their behalf.

    The node holds an `exchange` call open until replies are ready, and meanwhile the caller
    can't send. So the call waits for throttled bulk requests only if the caller has not
    recently sent application requests.
    """

    def __init__(
        self,
        metrics: Metrics,
        *,
        of_client: bool,
        budget: Budget | None = None,
        on_answered: OnAnswered = lambda *_: None,
    ) -> None:
        self.heard_at = time.monotonic()
        """When the caller last sent or fetched something."""
        self._unanswered: dict[int, Envelope] = {}
        self._metrics = metrics
        self._of_client = of_client
        self._begun: dict[int, Begun] = {}
        """The timings of the client's unanswered requests, by request id."""
        self._on_answered = on_answered
        self._bulk: set[int] = set()
        """The ids of the unanswered bulk requests that admission control may delay."""
        self._application_at = -math.inf
        self._ready = EnvelopeQueue(budget)
        self._progress: dict[int, Envelope] = {}
        """The `Progress` messages that the caller has not fetched yet, by request id."""
        self._settled = gevent.event.Event()
        self._connection = NO_CONNECTION
        """The caller's latest connection."""

    @property
    def undelivered(self) -> int:
        """Number of replies that the caller has not fetched, including those not ready yet."""
        return self.in_progress + len(self._ready)

    @property
    def in_progress(self) -> int:
        """Number of unanswered requests."""
        return len(self._unanswered)

    @property
    def unanswered(self) -> list[Envelope]:
        return list(self._unanswered.values())

    @property
    def idle(self) -> bool:
        return not self.undelivered

    def has(self, request: Envelope) -> bool:
        """Return whether `request` is already in progress, as when resent after a reconnect."""
        known = self._unanswered.get(request.message.id)
        return known is not None and known.message == request.message

    def awaits(self, id: int) -> bool:
        return id in self._unanswered

    def expect(self, requests: Sequence[Envelope], bulk_waits: bool = False) -> None:
        """Register new requests as unanswered.

        `bulk_waits` says whether the node may currently delay bulk requests in favour of an
        application.
        """
        self.heard_at = time.monotonic()
        self._unanswered.update([(request.message.id, request) for request in requests])
        if self._of_client:
            self._begun.update(self._metrics.begun(requests))
            if bulk_waits:
                self._bulk.update(
                    [request.message.id for request in requests if request.may_wait_s]
                )
                if any(request.is_application for request in requests):
                    self._application_at = self.heard_at
        if self.in_progress:
            self._settled.clear()

    def answer(self, reply: Envelope) -> None:
        """Queue a reply for the caller, replacing it by an error reply if the queue is full."""
        if type(reply.message) is Progress:
            self._note_progress(reply)
            return
        self._progress.pop(reply.message.id, None)
        request = self._unanswered.pop(reply.message.id, None)
        was_bulk = reply.message.id in self._bulk
        self._bulk.discard(reply.message.id)
        if not self._ready.put([reply]):
            detail = "too many replies wait to be fetched; request less at a time"
            refusal = ErrorReply(reply.message.id, ErrorReason.OVERLOADED, detail)
            reply = Envelope(reply.sender, reply.receiver, refusal)
            self._ready.force([reply])
        begun = self._begun.pop(reply.message.id, None)
        if type(reply.message) is ErrorReply:
            self._metrics.failed(reply.message, begun)
        elif begun is not None:
            self._metrics.answered(begun)
        if request is not None and begun is not None:
            self._on_answered(request, reply.message, begun[1])
        awaited = self.in_progress if was_bulk else self.in_progress - len(self._bulk)
        if not awaited or self._ready.bytes >= wire.FRAME_LIMIT_BYTES:
            self._settled.set()

    def _note_progress(self, progress: Envelope) -> None:
        id = progress.message.id
        if request := self._unanswered.get(id):
            self._progress[id] = progress
            # Restart the timing of a bulk request, so that its deliberate delay does not
            # trigger latency alerts.
            if id in self._bulk:
                self._begun.update(self._metrics.begun([request]))

    def collect(self, hold_s: float, connection: ConnectionId = NO_CONNECTION) -> list[Envelope]:
        """Wait for replies, and return as many as fit into one frame.

        The wait ends when all replies are ready, when they fill a frame, or after `hold_s`.

        The result is empty if the caller has opened a newer connection. A node that was
        paused may find calls from both connections, and replies on the old one would be lost.
        """
        latest = self._connection
        if connection.incarnation == latest.incarnation and connection.number < latest.number:
            return []
        self._connection = connection
        is_application = self.heard_at < self._application_at + APPLICATION_S
        if self.in_progress > (len(self._bulk) if is_application else 0):
            wait_for(self._settled, hold_s)
        if connection != self._connection:
            return []
        return self._ready.take(wire.FRAME_LIMIT_BYTES)

    def take_progress(self) -> list[Envelope]:
        progress = self._progress
        self._progress = {}
        return list(progress.values())

    def drop(self) -> None:
        """Drop the waiting replies: the caller is gone."""
        self._ready.clear()
