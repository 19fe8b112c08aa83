"""A session has the requests and replies of one caller, a client or another node."""

import math
import time
from collections.abc import Callable, Sequence

import gevent.event

from dynamo.net import wire
from dynamo.net.server.metrics import Begun, Metrics
from dynamo.net.transport.queue import Budget, EnvelopeQueue
from dynamo.net.wire import NO_CONNECTION, ConnectionId
from dynamo.protocol.messages import Envelope, ErrorReason, ErrorReply, Message, Progress

APPLICATION_S = 1.0
"""For so long after a request of an application, its client is expected to send another one."""

OnAnswered = Callable[[Envelope, Message, float], None]
"""Gets a client's request, its reply, and the time of its arrival."""


class Session:
    """The unanswered requests of a caller, and the replies that it has not fetched.

    `budget` limits the waiting replies of all sessions that share it. Only requests of clients are
    timed: requests between nodes are parts of these.

    A caller sends nothing while its exchange is held. So bulk work that may have to wait holds it
    only if the caller has nothing else to do.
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
        """A client's open requests, by id."""
        self._on_answered = on_answered
        self._bulk: set[int] = set()
        """The unanswered requests that may have to wait for admission."""
        self._application_at = -math.inf
        self._ready = EnvelopeQueue(budget)
        self._progress: dict[int, Envelope] = {}
        """The `Progress` of unanswered requests since the caller's last exchange, by id."""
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
        """True if `request` is unanswered here: the caller has sent it again after reconnecting."""
        known = self._unanswered.get(request.message.id)
        return known is not None and known.message == request.message

    def awaits(self, id: int) -> bool:
        return id in self._unanswered

    def expect(self, requests: Sequence[Envelope], bulk_waits: bool = False) -> None:
        """Add new requests of the caller. `bulk_waits` if the node has an application."""
        self.heard_at = time.monotonic()
        self._unanswered.update([(request.message.id, request) for request in requests])
        if self._of_client:
            self._begun.update(self._metrics.begun(requests))
            if bulk_waits:
                self._bulk.update([one.message.id for one in requests if one.may_wait_s])
                if any(one.is_application for one in requests):
                    self._application_at = self.heard_at
        if self.in_progress:
            self._settled.clear()

    def answer(self, reply: Envelope) -> None:
        """Store a reply for the caller, or an error reply if there is no room for it."""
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
            if id in self._bulk:  # its wait is intended, and no latency to raise an alarm about
                self._begun.update(self._metrics.begun([request]))

    def collect(self, hold_s: float, connection: ConnectionId = NO_CONNECTION) -> list[Envelope]:
        """The replies for one frame: when all are ready, a frame is full, or after `hold_s`.

        An empty list if the caller has a later connection. After a pause this node may find an old
        exchange next to the new one; replies to the old one would be lost.
        """
        latest = self._connection
        if connection.incarnation == latest.incarnation and connection.number < latest.number:
            return []
        self._connection = connection
        is_application = self.heard_at < self._application_at + APPLICATION_S
        if self.in_progress > (len(self._bulk) if is_application else 0):
            self._settled.wait(hold_s)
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
