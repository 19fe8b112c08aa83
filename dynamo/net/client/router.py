"""Chooses a node for each operation of a client, and another one if that does not answer.

Everything here runs in the client's hub; threads use `dynamo.net.client`.
"""

import time
from collections.abc import Iterable, Mapping, Sequence
from itertools import count
from typing import Any

import gevent
import gevent.event
import msgspec

from dynamo.errors import DynamoError, NotPermitted, Overloaded, Unreachable
from dynamo.net.client.batches import CoalescedOperation, coalesce
from dynamo.net.client.calls import Call, Operation, Outcome
from dynamo.net.client.presence import Presence
from dynamo.net.client.ring_refresh import RingRefresh
from dynamo.net.transport.connection import KeyRefused
from dynamo.net.transport.sockets import SocketContext
from dynamo.protocol.messages import (
    ClientRequest,
    Envelope,
    ErrorReason,
    ErrorReply,
    GetRing,
    KeyRequest,
    Message,
    Progress,
    Put,
    PutReply,
    repeated,
)
from dynamo.values.ring import Ring

RETRY_S = 0.5
"""Delay before an operation that no owner could carry out is tried on all of them again."""
TICK_S = 0.05
"""Interval at which deadlines are checked and unrouted operations are tried again."""
PAUSE_S = 1.0
"""Of a longer time between two ticks only this much counts towards timeouts: the process was
stopped, as by Ctrl-Z, and no node could have been heard."""
SPILL_OVER_AT = 200
"""Requests queued for one node before another owner of the key is used instead."""
IN_FLIGHT_LIMIT_BYTES = 512 << 20
"""Size of all unfinished operations of one client; a call beyond it is refused."""
FIRST_BATCH_ID = 1 << 62
"""Request ids of the router's own batches and later rounds start here; the client's are lower."""
GRACE_S = 1.0
"""How much earlier than the caller a node times out, at most, so that its error arrives in time."""


class Router:
    """The unfinished operations of one client."""

    def __init__(
        self,
        client_id: str,
        seeds: Sequence[str],
        prefer: str | None,
        context: SocketContext,
        relay: str = "",
    ) -> None:
        self._client_id = client_id
        self._ring_refresh = RingRefresh(
            client_id,
            seeds,
            prefer,
            self._on_replies,
            self._on_lost,
            self._on_ring_change,
            self._prepare,
            context,
            relay,
        )
        self.presence = Presence(client_id, self._ring_refresh, context, relay)
        self._open: dict[int, Operation] = {}
        """All unfinished operations, by request id."""
        self._open_bytes = 0
        self._unrouted: list[Operation] = []
        """Open operations without a node: the ring is unknown, or no node answers."""
        self._has_ring = False
        self._arrived: list[Operation] = []
        """New operations since the router last ran; they are sent together."""
        self._next_id = count(FIRST_BATCH_ID).__next__
        self._work = gevent.event.Event()
        self._closed = ""
        """Why it is closed; "" while it is open."""
        self._greenlets = [gevent.spawn(run) for run in (self._tick, self._run)]

    @property
    def known(self) -> tuple[Ring, int] | None:
        """The ring and the cluster's n; None until a node has returned them. Thread-safe."""
        return self._ring_refresh.known

    def dispatch(self, call: Call[Any]) -> None:
        """Queue the operations of `call`; each is sent to the node that suits it best."""
        if self._closed:
            for operation in call.operations:
                operation.call.settle(operation, Unreachable(self._closed))
            return
        weight = sum([operation.weight for operation in call.operations])
        if self._open and self._open_bytes + weight > IN_FLIGHT_LIMIT_BYTES:
            what = f"{len(self._open):,} operations with {self._open_bytes:,} bytes"
            error = Overloaded(f"this client has {what} in progress; use fewer callers")
            for operation in call.operations:
                operation.call.settle(operation, error)
            return
        self._open_bytes += weight
        now = time.monotonic()
        for operation in call.operations:
            operation.deadline = now + operation.timeout_s
            self._open[operation.request.id] = operation
        self._arrived += call.operations
        self._work.set()

    def close(self, reason: str) -> None:
        """Fail all waiting and later calls with `reason`, and close the connections."""
        self._closed = reason
        for greenlet in self._greenlets:
            greenlet.kill()
        for id in list(self._open):
            self._settle(id, Unreachable(reason))
        self.presence.close()
        self._ring_refresh.close()

    def _run(self) -> None:
        while True:
            self._work.wait()
            self._work.clear()
            arrived, self._arrived = self._arrived, []
            self._send(self._coalesced(arrived))

    def _coalesced(self, arrived: Iterable[Operation]) -> Iterable[Operation]:
        """The new operations, in batches where possible."""
        known = self._ring_refresh.known
        if known is None:
            return arrived
        operations = list(coalesce(arrived, *known, self._next_id))
        batches = [op for op in operations if isinstance(op, CoalescedOperation)]
        self._open.update((batch.request.id, batch) for batch in batches)
        return operations

    def _send(self, operations: Iterable[Operation]) -> None:
        by_node: dict[str, list[Envelope]] = {}
        for operation in operations:
            node = self._choose(operation, by_node)
            if node is None:
                operation.again_at = time.monotonic() + (RETRY_S if operation.failed else 0.0)
                self._unrouted.append(operation)
            else:
                envelope = Envelope(self._client_id, node, operation.request)
                by_node.setdefault(node, []).append(envelope)
        for node, envelopes in by_node.items():
            self._ring_refresh.links[node].send(envelopes)

    def _tick(self) -> None:
        """Time out operations at their deadline; try unrouted ones again."""
        now = time.monotonic()
        while True:
            gevent.sleep(TICK_S)
            before, now = now, time.monotonic()
            if (paused_s := now - before - PAUSE_S) > 0:
                for op in self._open.values():
                    op.deadline = min(op.deadline + paused_s, now + op.timeout_s)
            if refused := self._ring_refresh.refused:
                kind = NotPermitted if isinstance(refused, KeyRefused) else Unreachable
                for id in list(self._open):
                    self._settle(id, kind(str(refused)))
            late = [op for op in self._open.values() if op.deadline <= now]
            for operation in late:
                self._settle(operation.request.id, self._timeout_outcome(operation))
            self._send_unrouted()

    def _on_ring_change(self) -> None:
        """The first ring is progress: over a slow link it has taken much of the time."""
        if not self._has_ring:
            self._has_ring = True
            for operation in self._unrouted:
                operation.renew(time.monotonic())
        self._send_unrouted()

    def _send_unrouted(self) -> None:
        now = time.monotonic()
        unrouted = [op for op in self._unrouted if op.request.id in self._open]
        self._unrouted = [op for op in unrouted if op.again_at > now]
        due = [op for op in unrouted if op.again_at <= now]
        for operation in due:
            operation.tried.clear()
        self._send(due)

    def _settle(self, id: int, outcome: Outcome) -> None:
        operation = self._open.pop(id, None)
        if operation is None:  # a late reply to a finished operation
            return
        outcome = operation.outcome_after(outcome)
        if isinstance(operation, CoalescedOperation):
            self._share(operation, outcome)
        else:
            self._open_bytes -= operation.weight
            operation.call.settle(operation, outcome)

    def _share(self, batch: CoalescedOperation, outcome: Outcome) -> None:
        """Settle the members of a batch; send those again for which it has no outcome."""
        again = []
        for member, share in batch.shares(outcome):
            if share is not None:
                self._settle(member.request.id, share)
            elif member.request.id in self._open:
                again.append(member)
        self._send(again)

    def _timeout_outcome(self, operation: Operation) -> Message | DynamoError:
        """The outcome of an operation that has reached its deadline."""
        if operation.failed:
            return operation.failed
        what = f"{operation.name} of {operation.key!r}"
        for link in self._ring_refresh.links.values():
            if link.has_queued(operation.sent_as):
                return Overloaded(
                    f"{what} was not sent within {operation.timeout_s:g} s: the queue for the node "
                    f"at {link.address} is too long; use fewer callers"
                )
        if operation.is_moving and operation.is_strict:
            return Unreachable(
                f"{what} was still on its way after {operation.timeout_s:g} s, because a link is "
                "slow; without a timeout it goes on for as long as bytes are moving"
            )
        asked = ", ".join(self._ring_refresh.addresses)
        return Unreachable(
            f"{what} had no answer after {operation.timeout_s:g} s from any node of {asked}; "
            "check the link, see `dynamo status`, start nodes with `mapreduce up`"
        )

    def _choose(self, operation: Operation, chosen: Mapping[str, Sequence[Envelope]]) -> str | None:
        """The node to send `operation` to, or None if there is none now.

        Requests to one node travel together, so a client prefers the first of its favourites that
        owns the key, until `SPILL_OVER_AT` requests are queued for it. Large batches go to the
        least busy owner, so that several nodes work at the same time. If no owner is up, another
        node is used, which forwards the request. `chosen` has the requests about to be sent.
        """
        known, links = self._ring_refresh.known, self._ring_refresh.links
        if known is None:
            return None
        ring, n = known
        favourites = self._ring_refresh.favourites
        usable = [node for node in favourites if node not in operation.tried and links[node].up]
        if not isinstance(operation.request, KeyRequest):
            return usable[0] if usable else None
        owners = ring.preference_list(operation.key, operation.request.n or n)
        candidates = [node for node in usable if node in owners]
        if isinstance(operation.request, Put) and operation.request.condition:
            # All clients use the first owner that is up, so that it sees conflicting puts.
            candidates = [node for node in owners if node in candidates][:1]
        if operation.overtaken and candidates:
            # A coordinator reports its own ages soonest, so each owner gets its turn.
            return candidates[operation.overtaken[0].rounds % len(candidates)]
        sent = {node: len(chosen.get(node, ())) for node in candidates or usable}
        if not operation.is_large:
            for node, count in sent.items():
                if links[node].backlog + count < SPILL_OVER_AT:
                    return node
        return min(sent, key=lambda node: links[node].unanswered + sent[node], default=None)

    def _prepare(self, envelope: Envelope) -> Envelope | None:
        """The request to send now, or None if its caller no longer waits."""
        operation = self._open.get(envelope.message.id)
        if operation is None:
            return None
        if operation.sent_at:
            operation.request = repeated(operation.request)
        else:
            operation.sent_at = time.monotonic()
        return Envelope(envelope.sender, envelope.receiver, self._with_timeout(operation))

    def _with_timeout(self, operation: Operation) -> ClientRequest:
        """The request with a timeout that ends slightly before the caller's."""
        if isinstance(operation.request, GetRing):
            return operation.request
        left_s = operation.deadline - time.monotonic()
        timeout_s = max(left_s - GRACE_S, left_s * 0.8, 0.001)
        return msgspec.structs.replace(operation.request, timeout_s=timeout_s)

    def _on_replies(self, replies: list[Envelope]) -> None:
        again = []
        for reply in replies:
            message = reply.message
            operation = self._open.get(message.id)
            if type(message) is Progress:
                if operation:
                    operation.on_progress(time.monotonic())
                continue
            if (
                operation
                and isinstance(message, ErrorReply)
                and message.reason is ErrorReason.QUORUM
            ):
                now = time.monotonic()
                operation.failed = _best(operation, message, now)
                if operation.deadline - now > RETRY_S:
                    operation.tried.add(reply.sender)
                    again.append(operation)
                    continue
                message = operation.failed
            if operation and isinstance(message, PutReply) and self._goes_on(operation, message):
                again.append(operation)
                continue
            self._settle(message.id, message)
        self._send(again)

    def _goes_on(self, operation: Operation, reply: PutReply) -> bool:
        """True if a put was overtaken and needs another round. That has a new id, so late replies
        to this round are ignored."""
        if not (reply.overtakers or operation.overtaken):
            return False
        if not operation.next_round(reply, self._next_id()):
            return False
        self._open[operation.request.id] = self._open.pop(reply.id)
        return True

    def _on_lost(self, requests: list[Envelope], error: DynamoError) -> None:
        if isinstance(error, Overloaded):
            for request in requests:
                self._settle(request.message.id, error)
            return
        lost = [op for op in map(self._open.get, (r.message.id for r in requests)) if op]
        for operation in lost:
            operation.tried.add(requests[0].receiver)  # all were sent over one link
        self._send(lost)


def _best(operation: Operation, failed: ErrorReply, now: float) -> ErrorReply:
    """The error to report for an operation that several nodes could not carry out: that of the
    attempt with the most replies from replicas, or else with the fewest silent ones. `failed` is
    the latest."""
    before = operation.failed
    if before is not None and _success(before) > _success(failed):
        failed = before
    after_s = operation.timeout_s - (operation.deadline - now)
    return msgspec.structs.replace(failed, after_s=after_s)


def _success(failed: ErrorReply) -> tuple[int, int]:
    return len(failed.answered), -len(failed.silent)
