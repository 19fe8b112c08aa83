"""A link carries requests from one process to one node, and the replies back.

A link makes one zerorpc call at a time, an *exchange*. Requests that arrive meanwhile travel
together in the next one. This batching makes the store fast: a zerorpc call costs a quarter of a
millisecond, with one request or five hundred. A single request does not wait.

An exchange returns when the node has answered all requests of this link, or at the latest after
`HOLD_S`, so a slow request does not delay the others. The next exchange fetches the remaining
replies.

An exchange therefore also shows whether the node is up, however long its requests take. If its
process has exited, the link notices immediately (`dynamo.net.transport.connection`); if it is
silent, after a timeout that adapts to slow exchanges (`Patience`). The link then accepts no
requests and probes the node with empty exchanges until it answers.

On a slow network, large exchanges travel in parts (`dynamo.net.transport.parts`), so the node
does not seem silent. Meanwhile the link reports `Progress` for its pending requests, so that
they don't time out.
"""

import math
import secrets
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from itertools import chain, islice

import gevent
import gevent.event
import zerorpc

import dynamo.release as release
from dynamo.errors import CorruptData, DynamoError, Overloaded, RequestError, Unreachable
from dynamo.net import wire
from dynamo.net.identity import Incompatible, other_node, refused
from dynamo.net.transport import tcp
from dynamo.net.transport.connection import (
    Connection,
    ConnectionLost,
    HandshakeFailed,
    KeyRefused,
    Unresolved,
)
from dynamo.net.transport.queue import EnvelopeQueue
from dynamo.net.transport.sockets import SocketContext
from dynamo.net.transport.supervision import supervised
from dynamo.protocol.messages import Envelope, Pong, Progress

HOLD_S = 0.05
"""How long a node holds an exchange open for replies that are not ready."""
POLL_S = 0.01
"""The minimum interval between exchanges that only poll for outstanding replies.

It prevents a busy loop, because a node does not always hold an exchange open for bulk requests:
see `dynamo.net.server.session`.
"""
FRAME_S = 1.0
"""The target maximum time for sending one batch of requests, during which all others wait."""
MIN_FRAME_BYTES = 1 << 20
"""The lower bound of a frame's size limit, however slow the connection is."""
PROGRESS_S = 0.25
"""The interval between `Progress` reports for the pending requests during a slow transfer."""
PROGRESS_REQUESTS = 2000
"""How many of the oldest requests receive a `Progress` report. A full queue would cost too much."""
STALL_S = 0.25
"""How long an answer that has begun to arrive may pause, and still count as arriving."""
IN_FLIGHT_LIMIT_BYTES = 128 << 20
"""Size of the unanswered requests above which no more are sent."""
SILENCE_S = 2.0
"""The minimum time, in addition to `HOLD_S`, before a silent node is considered down."""
RETRY_S = (0.1, 1.0)
"""The initial and maximum interval between probes of a node that is down. It doubles each time."""
MAX_TIMEOUT_S = 10.0
"""Maximum of the adaptive timeout."""
MEMBER_SILENCE_S = 1.0
"""Replaces `SILENCE_S` between nodes. It is shorter because a fallback node can step in."""

_ENCODING_ERRORS = (TypeError, ValueError, OverflowError)

Prepare = Callable[[Envelope], Envelope | None]
OnReplies = Callable[[list[Envelope]], None]
OnLost = Callable[[list[Envelope], DynamoError], None]


class PeerRestarted(Unreachable):
    """The node has restarted since the request was sent, and does not know it."""


class PeerStopped(Unreachable):
    """The node's process has ended, or nothing listens at its address."""


class NotSent(Unreachable):
    """A link's first attempt to connect has failed, so its requests were certainly not sent."""


class Patience:
    """Estimates how long a node may be silent, as TCP's retransmission timer does (RFC 6298).

    `expected_s` is the smoothed mean of past durations plus four times their mean deviation, at
    most `MAX_TIMEOUT_S`.

    >>> patience = Patience()
    >>> for _ in range(100):
    ...     patience.took(1.0)
    >>> round(patience.expected_s, 1)
    1.0
    """

    def __init__(self) -> None:
        self._mean_s = 0.0
        self._deviation_s = 0.0

    def took(self, for_s: float) -> None:
        """Record the longest silence of an exchange; if it timed out, the timeout."""
        error_s = for_s - self._mean_s
        self._mean_s += error_s / 8
        self._deviation_s += (abs(error_s) - self._deviation_s) / 4

    @property
    def expected_s(self) -> float:
        return min(self._mean_s + 4 * self._deviation_s, MAX_TIMEOUT_S)


class Link:
    """Sends requests from `me` to the node at `address` ("host:port"), in one greenlet.

    The callbacks run in the gevent hub and must not block.

    Args:
        on_replies: Receives the node's replies.
        on_lost: Receives the requests that will get no reply, and the reason. The node may
            still have executed them.
        prepare: Called just before a request is sent, which may be long after `send`. Returns
            the request to send, or None if its caller no longer waits.
        relay: The socket folder of a proxy to connect through (`dynamo.net.server.proxy`).
        silence_s: Overrides `SILENCE_S`.
        reach_s: If set, the node is considered down if its machine takes longer than this to
            accept the first connection.
        peer: If set, the node is considered down while a node with another name answers.
        on_error: Receives an unexpected error of the link or of another callback. The link
            then reports its pending requests as lost, and connects again.
    """

    def __init__(
        self,
        me: str,
        address: str,
        on_replies: OnReplies,
        on_lost: OnLost,
        context: SocketContext,
        prepare: Prepare | None = None,
        relay: str = "",
        silence_s: float | None = None,
        reach_s: float = 0.0,
        protocols: tuple[str, ...] = release.CLIENT_TO_NODE,
        peer: str = "",
        on_error: Callable[[BaseException], None] = lambda error: None,
    ) -> None:
        self._on_error = on_error
        self._peer = peer
        self.address = address
        self._protocols = protocols
        self._relay = relay
        self._silence_s = silence_s
        self._reach_s = reach_s
        self._patience = Patience()
        self._heard_at = self._reported_at = self._longest_silence_s = 0.0
        """The current exchange's last activity, last progress report and longest silence."""
        self._began_at = math.inf
        """When the current exchange began, or infinity between exchanges."""
        self._me = me
        self._on_replies = on_replies
        self._on_lost = on_lost
        self._context = context
        self._prepare = prepare
        self._queue = EnvelopeQueue()
        self._waiting: dict[int, Envelope] = {}
        """The requests in the queue, by id."""
        self._open: dict[int, Envelope] = {}
        """Unanswered requests, by id."""
        self._open_bytes = 0
        """The estimated total size of the requests that were sent and are unanswered."""
        self._connection: Connection | None = None
        self._connection_id = wire.ConnectionId(incarnation=secrets.randbits(53), number=0)
        self.up = True
        """False after the node did not answer, until it answers a probe or calls this process."""
        self.refusal = ""
        """The error message if the last exchange raised `Incompatible` or `Unresolved`, or ""."""
        self._is_back = gevent.event.Event()
        """Set when a node that was down calls this process."""
        self.round_trip_s = 0.0
        """An upper bound on the network's round-trip time, or 0.0 before the first answer.

        This is the duration of the connection's handshake or fastest exchange. It hardly depends
        on the node's load, because an exchange does not wait for slow requests.
        """
        self._greenlet = supervised(self._run, self._reset)

    @property
    def backlog(self) -> int:
        """Number of requests that wait for the current exchange to end."""
        return len(self._queue)

    @property
    def unanswered(self) -> int:
        """Number of requests that are queued or unanswered."""
        return len(self._waiting) + len(self._open)

    @property
    def idle(self) -> bool:
        """True if no request is queued or unanswered."""
        return not self._waiting and not self._open

    def send(self, requests: list[Envelope]) -> None:
        """Send requests when the current exchange ends; never blocks.

        Requests that are queued or unanswered already are ignored.
        """
        requests = [
            request
            for request in requests
            if request.message.id not in self._waiting and request.message.id not in self._open
        ]
        if not self.up:
            self._on_lost(requests, Unreachable(f"the node at {self.address} does not answer"))
        elif not self._queue.put(requests):
            detail = f"the queue to {self.address} is full; use fewer callers or smaller batches"
            self._on_lost(requests, Overloaded(detail))
        else:
            self._waiting.update([(request.message.id, request) for request in requests])

    def heard(self) -> None:
        """Mark the node as up, because it has just called this process."""
        self.up = True
        self._is_back.set()

    def has_queued(self, id: int) -> bool:
        """Return whether the request with this id is still waiting to be sent."""
        return id in self._waiting

    def is_receiving(self, id: int) -> bool:
        """Return whether an answer is arriving that may contain the reply to this request.

        ZeroMQ shows only whole messages and parts, so the kernel is asked too.
        """
        if id not in self._open or self._connection is None:
            return False
        now = time.monotonic()
        heard_at = max(self._heard_at, now - tcp.quiet_s(self._connection.fd) - tcp.KERNEL_TICK_S)
        return heard_at > max(self._began_at, now - STALL_S)

    def close(self) -> None:
        self._greenlet.kill()
        self._disconnect()

    def _run(self) -> None:
        while True:
            if not self.up:
                self._await_return()
            if not self._open:
                self._queue.wait()
            full = self._open_bytes >= IN_FLIGHT_LIMIT_BYTES
            batch = [] if full else self._take(self._frame_bytes())
            if not batch and not self._open:
                continue  # the callers of all queued requests have stopped waiting
            poll_at = time.monotonic() + POLL_S
            if answer := self._try(batch):
                self._receive(answer)
                if self._open and not answer.envelopes:
                    self._queue.wait(max(poll_at - time.monotonic(), 0.0))

    def _reset(self, error: BaseException) -> None:
        """Give up the connection and all pending requests after an unexpected error."""
        self._disconnect()
        self._open.update(self._waiting)
        self._waiting.clear()
        self._queue.clear()
        self._on_error(error)
        self._lose(Unreachable(f"the link to {self.address} has failed: {error!r}"))

    def _frame_bytes(self) -> int:
        carried = self._connection.pace.bytes_in(FRAME_S) if self._connection else math.inf
        return int(min(max(carried, MIN_FRAME_BYTES), wire.FRAME_LIMIT_BYTES))

    def _await_return(self) -> None:
        """Probe the node with empty exchanges until it answers or calls this process."""
        wait_s, max_wait_s = RETRY_S
        while not self.up and not self._is_back.wait(wait_s):
            if answer := self._try([]):
                self.up = True
                self._on_replies(answer.envelopes)  # late replies may still be useful
            wait_s = min(wait_s * 2, max_wait_s)

    def _try(self, batch: list[Envelope]) -> wire.Frame | None:
        """Send a batch and return the node's answer.

        On failure, mark the node down, report all pending requests as lost, and return None.
        """
        try:
            return self._exchange(batch)
        except KeyRefused as error:
            is_node = self._protocols == release.NODE_TO_NODE
            self._fail(self._other_keys() if is_node else Unreachable(str(error)))
        except HandshakeFailed as error:  # a server listens, but the reason is not known yet
            self._fail(Unreachable(str(error)))
        except ConnectionLost as error:
            self._fail(error if isinstance(error, Unresolved) else PeerStopped(str(error)))
        except (zerorpc.TimeoutExpired, zerorpc.LostRemote, zerorpc.RemoteError) as error:
            self._fail(self._silence(f"{type(error).__name__}: {error}"))
        except CorruptData as error:
            self._fail(self._silence(str(error)))
        except Unreachable as error:
            self._fail(error)
        return None

    def _other_keys(self) -> Incompatible:
        return Incompatible(
            f"the node at {self.address} runs, but has another servers' key than this node; copy "
            "the current server.key to the host that lacks it, and restart the servers there"
        )

    def _silence(self, reason: str) -> Unreachable:
        return Unreachable(f"the node at {self.address} does not answer ({reason})")

    def _take(self, limit_bytes: int) -> list[Envelope]:
        """Move requests from the queue to the unanswered ones, and return them."""
        batch = self._queue.take(limit_bytes)
        for request in batch:
            self._waiting.pop(request.message.id, None)
        if self._prepare is not None:
            batch = [request for request in map(self._prepare, batch) if request is not None]
        for request in batch:
            self._open[request.message.id] = request
            self._open_bytes += wire.estimated_bytes(request)
        return batch

    def _connected(self) -> Connection:
        if self._connection is not None and self._connection.lost:
            self._disconnect()  # closed since the last exchange; the node may have restarted
        if self._connection is None:
            self._connection = Connection(
                self.address, HOLD_S + SILENCE_S, self._context, self._relay, self._on_progress
            )
            incarnation, number = self._connection_id
            self._connection_id = wire.ConnectionId(incarnation, number + 1)
            if self._reach_s and number == 0:
                self._reach(self._connection)
        return self._connection

    def _reach(self, connection: Connection) -> None:
        try:
            connection.reach(self._reach_s)
        except Unreachable as error:
            raise NotSent(str(error)) from error
        if connection.lost is not None:
            raise NotSent(connection.lost[1])

    def _exchange(self, batch: list[Envelope]) -> wire.Frame:
        connection = self._connected()
        encoded = self._encode(batch)
        min_silence_s = SILENCE_S if self._silence_s is None else self._silence_s
        timeout_s = HOLD_S + max(min_silence_s, self._patience.expected_s)
        began_at = self._began_at = self._heard_at = self._reported_at = time.monotonic()
        self._longest_silence_s = 0.0
        try:
            answer = connection("exchange", encoded, timeout_s=timeout_s, protocols=self._protocols)
        finally:  # record timeouts too, so that the adaptive timeout grows after them
            self._began_at = math.inf
            self._end_silence()
            self._patience.took(self._longest_silence_s)
        frame = wire.decode(answer)
        # Check who answered, because the wrong node can't refuse an empty probe, which names no
        # receiver.
        if self._peer and frame.address != self._peer:
            raise refused(self.address, other_node(frame.address, self._peer))
        self.refusal = ""
        fastest_s = self.round_trip_s or self._context.handshake_s.get(self.address, math.inf)
        self.round_trip_s = min(fastest_s, self._heard_at - began_at)
        return frame

    def _encode(self, batch: list[Envelope]) -> bytearray:
        """Encode a frame. A request that can't be encoded is left out, and reported as lost."""
        frame = wire.Frame(self._me, len(self._open), batch, self._connection_id)
        with suppress(*_ENCODING_ERRORS):
            return wire.encode(frame)
        valid = []
        for request in batch:
            try:
                wire.encode(wire.Frame(self._me, 0, [request]))
                valid.append(request)
            except _ENCODING_ERRORS as error:
                self._open_bytes -= wire.estimated_bytes(self._open.pop(request.message.id))
                self._on_lost([request], RequestError(f"the request can't be sent: {error}"))
        return wire.encode(wire.Frame(self._me, len(self._open), valid, self._connection_id))

    def _end_silence(self) -> None:
        before = self._heard_at
        self._heard_at = time.monotonic()
        self._longest_silence_s = max(self._longest_silence_s, self._heard_at - before)

    def _on_progress(self) -> None:
        self._end_silence()
        if self._heard_at >= self._reported_at + PROGRESS_S:
            self._reported_at = self._heard_at
            held = islice(chain(self._open.items(), self._waiting.items()), PROGRESS_REQUESTS)
            self._on_replies([request.reply(Progress(id)) for id, request in held])

    def _receive(self, answer: wire.Frame) -> None:
        for reply in answer.envelopes:
            if type(reply.message) is Progress:
                continue
            if request := self._open.pop(reply.message.id, None):
                self._open_bytes -= wire.estimated_bytes(request)
        self._on_replies(answer.envelopes)
        if self._open and not answer.unanswered:  # the node does not know the open requests
            self._lose(PeerRestarted(f"the node at {self.address} restarted and lost its requests"))

    def _fail(self, reason: Unreachable) -> None:
        """Mark the node down, and report all pending requests as lost.

        The connection is closed too, because a zerorpc client may hang after a timeout.
        """
        self._disconnect()
        self.up = False
        self.refusal = str(reason) if isinstance(reason, Incompatible | Unresolved) else ""
        self._is_back.clear()
        self._take(limit_bytes=1 << 62)
        self._lose(reason)

    def _lose(self, reason: Unreachable) -> None:
        lost = list(self._open.values())
        self._open.clear()
        self._open_bytes = 0
        if lost:
            self._on_lost(lost, reason)

    def _disconnect(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None
            self.round_trip_s = 0.0


class Links:
    """The links of the node `me` to the other members, created when first needed.

    `addresses` returns the current address of each member. A link is replaced when its member's
    address changes.
    """

    def __init__(
        self,
        me: str,
        addresses: Callable[[], Mapping[str, str]],
        on_replies: OnReplies,
        on_lost: OnLost,
        context: SocketContext,
    ) -> None:
        self._me = me
        self._addresses = addresses
        self._on_replies = on_replies
        self._on_lost = on_lost
        self._context = context
        self._links: dict[str, Link] = {}

    def send(self, peer: str, requests: list[Envelope]) -> None:
        """Send requests to a member; see `Link.send`."""
        link = self._link(peer)
        if link is None:
            self._on_lost(requests, Unreachable(f"{peer} is no longer a member of the cluster"))
        else:
            link.send(requests)

    def heard(self, peer: str) -> None:
        """Record a call from `peer`. If its link was down, tell the node by a synthetic `Pong`."""
        link = self._links.get(peer)
        if link is not None and not link.up:
            link.heard()
            self._on_replies([Envelope(peer, self._me, Pong(0))])

    def refusals(self) -> dict[str, str]:
        """Return an error message for each member that is incompatible or can't be resolved."""
        members = self._addresses()
        return {
            peer: link.refusal
            for peer, link in self._links.items()
            if link.refusal and peer in members
        }

    def backlogs(self) -> dict[str, int]:
        """Return the number of requests queued for each member."""
        return {peer: link.backlog for peer, link in self._links.items()}

    def close(self) -> None:
        for link in self._links.values():
            link.close()
        self._links.clear()

    def _link(self, peer: str) -> Link | None:
        address = self._addresses().get(peer)
        link = self._links.get(peer)
        if link is not None and link.address != address:
            del self._links[peer]
            link.close()
            link = None
        if link is None and address is not None:
            callbacks = self._on_replies, self._on_lost
            link = Link(
                self._me,
                address,
                *callbacks,
                self._context,
                silence_s=MEMBER_SILENCE_S,
                protocols=release.NODE_TO_NODE,
                peer=peer,
            )
            self._links[peer] = link
        return link
