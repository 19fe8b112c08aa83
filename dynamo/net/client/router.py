"""Sends each operation of a client to a node, and to another one if that does not help.

    the node                      the request
    is down, or lacks a quorum    goes to the next node
    gives it back                 goes to the next node; the last one keeps it
    takes unusually long          also goes to a second owner, if it `may_race`
    is overloaded                 is sent again after a pause, and its timeout begins again

A compare-and-set's Paxos round is not resent after a lost reply or a missing quorum, because the
owners may have promised its ballot already. `dynamo.net.client.rounds` tries a new ballot instead.

The router only decides. Its driver supplies the clock, the links and the random numbers
(`dynamo.net.client.surroundings`), and calls it from one thread.
"""

import logging
from collections.abc import Callable, Container, Iterable
from concurrent.futures import Future
from itertools import islice
from typing import Any

import msgspec

from dynamo.errors import (
    DynamoError,
    OutcomeUnknown,
    Overloaded,
    RequestError,
    Unreachable,
)
from dynamo.host_names import problems
from dynamo.net.client.batches import CoalescedOperation, coalesce
from dynamo.net.client.calls import Call, Operation, Outcome, share_of
from dynamo.net.client.direct_reads import DirectReads
from dynamo.net.client.hedged_requests import BURST, NEAR_WAIT_S, HedgedRequests
from dynamo.net.client.node_choice import candidates_for, choose, is_arriving, on_own_host
from dynamo.net.client.surroundings import Clock, Nodes
from dynamo.net.client.write_window import WriteWindow
from dynamo.net.traffic import Traffic
from dynamo.net.transport.failures import closest
from dynamo.net.transport.link import NotSent
from dynamo.protocol.messages import (
    ClientRequest,
    Envelope,
    ErrorReason,
    ErrorReply,
    Get,
    GetRing,
    Message,
    Progress,
    Put,
    PutReply,
    repeated,
)
from dynamo.values.ring import Ring

log = logging.getLogger("dynamo.client")

RETRY_S = 0.5
"""Delay before an operation that no owner could carry out is tried on all of them again."""
TICK_S = 0.05
"""Interval at which deadlines are checked and unrouted operations are tried again."""
IN_FLIGHT_LIMIT_BYTES = 512 << 20
"""The maximum total size of a client's unfinished asynchronous calls. Further calls are refused.

Blocking calls need no limit, because each has a waiting thread that holds its values anyway.
"""
GRACE_S = 1.0
"""How much earlier than the caller a node times out, at most, so that its error arrives in time."""

_DECLINED = (ErrorReason.OVERLOADED, ErrorReason.OVERDUE)


class Router:
    """Sends, retries and times out the operations of one client.

    Args:
        chance: Returns a random number from 0 to 1.
        next_id: Returns ever higher request ids that the client's calls don't use.
        wake: Asks the driver to call `route` soon, after any further calls that are waiting.
    """

    def __init__(
        self,
        client_id: str,
        nodes: Nodes,
        clock: Clock,
        chance: Callable[[], float],
        next_id: Callable[[], int],
        wake: Callable[[], None],
    ) -> None:
        self._client_id = client_id
        self._nodes = nodes
        self._clock = clock
        self._chance = chance
        self._next_id = next_id
        self._wake = wake
        self._open: dict[int, Operation] = {}
        """All unfinished operations, by request id."""
        self._async_bytes = 0
        self._window = WriteWindow()
        self._hedged = HedgedRequests()
        self._unrouted: list[Operation] = []
        """Operations that wait for a retry: the ring is unknown, or all nodes are down or busy."""
        self._has_ring = False
        self._has_warned_of_n = False
        self._arrived: list[Operation] = []
        """New operations since the router last ran; they are sent together."""
        self._direct = DirectReads(
            client_id, nodes, self._hedged, next_id, self._settle, self._send
        )
        self._closed = ""
        """The reason why the router was closed, or "" while it is open."""

    @property
    def known(self) -> tuple[Ring, int] | None:
        """The ring and the cluster's n; None until a node has returned them. Thread-safe."""
        return self._nodes.known

    def has_application(self) -> bool:
        """Return whether a node recently reported application traffic. This is thread-safe."""
        return self._clock.monotonic() < self._nodes.application_until

    def _may_wait(self, operation: Operation) -> bool:
        """Return whether nodes may delay the operation, as bulk work, for an application's sake."""
        return operation.traffic is Traffic.BULK and self.has_application()

    def reachable_members(self) -> dict[str, str]:
        """Return the address of each member that is not known to be down, by name."""
        return {name: link.address for name, link in self._nodes.links.items() if link.up}

    def dispatch(self, call: Call[Any]) -> None:
        """Queue the operations of `call`; each is sent to the node that suits it best."""
        if self._closed:
            for operation in call.operations:
                operation.call.settle(operation, Unreachable(self._closed))
            return
        weight = sum([operation.weight for operation in call.operations]) if call.is_async else 0
        if self._async_bytes and self._async_bytes + weight > IN_FLIGHT_LIMIT_BYTES:
            what = f"{len(self._open):,} operations with {self._async_bytes:,} bytes"
            error = Overloaded(f"this client has {what} in progress; use fewer callers")
            for operation in call.operations:
                operation.call.settle(operation, error)
            return
        self._async_bytes += weight
        now = self._clock.monotonic()
        for operation in call.operations:
            operation.start(now)
            if operation.orders:
                operation.take_turn(self._next_id())
            self._open[operation.request.id] = operation
        self._arrived += call.operations
        self._wake()

    def async_puts(self) -> dict[Future[Any], str]:
        """Return the future of each unfinished `put_async`, mapped to its key."""
        puts = [
            op for op in self._caller_operations() if op.call.is_async and type(op.request) is Put
        ]
        return {put.call.future: put.key for put in puts}

    def fail_calls(self, reason: str, but: Container[Future[Any]]) -> None:
        for operation in [op for op in self._caller_operations() if op.call.future not in but]:
            self._settle(operation.request.id, Unreachable(reason))

    def forget_calls(self) -> None:
        """Discard all operations without completing their futures, so that no callback runs."""
        self._open.clear()

    def _caller_operations(self) -> list[Operation]:
        return [op for op in self._open.values() if not isinstance(op, CoalescedOperation)]

    def route(self) -> None:
        """Send the operations that have arrived, and the puts that now fit into the window."""
        arrived = [op for op in self._arrived if op.request.id in self._open]
        self._arrived = []
        now = self._clock.monotonic()
        if len(arrived) != 1 or not self._direct.begin(arrived[0], self._open.values(), now):
            self._send(self._coalesced(self._window.admit(arrived)))

    def _coalesced(self, arrived: Iterable[Operation]) -> Iterable[Operation]:
        """Merge new operations into batches where possible, and register those batches."""
        known = self._nodes.known
        if known is None:
            return arrived
        operations = list(coalesce(arrived, *known, self._next_id))
        batches = [op for op in operations if isinstance(op, CoalescedOperation)]
        self._open.update((batch.request.id, batch) for batch in batches)
        return operations

    def _send(self, operations: Iterable[Operation]) -> None:
        by_node: dict[str, list[Envelope]] = {}
        now = self._clock.monotonic()
        for operation in operations:
            node = choose(operation, self._nodes, self._hedged, by_node, now)
            if node is None:
                self._postpone(operation, RETRY_S if operation.failed or operation.refusal else 0.0)
            else:
                if n := getattr(operation.request, "n", 0):
                    self._warn_if_capped(n)
                operation.asked[node] = now
                if operation.sent_at:
                    operation.request = repeated(operation.request)
                envelope = Envelope(self._client_id, node, operation.request)
                by_node.setdefault(node, []).append(envelope)
        for node, envelopes in by_node.items():
            self._nodes.links[node].send(envelopes)

    def _warn_if_capped(self, n: int) -> None:
        if self.known and n > self.known[1] and not self._has_warned_of_n:
            self._has_warned_of_n = True
            log.warning(
                "n=%d exceeds the cluster's number of replicas, so n, r and w are capped at %d; "
                "for more copies, raise `replicas` in cluster.ini and run `dynamo commit`",
                n,
                self.known[1],
            )

    def _postpone(self, operation: Operation, for_s: float) -> None:
        operation.again_at = self._clock.monotonic() + for_s
        self._unrouted.append(operation)

    def _send_hedged_requests(self, now: float) -> None:
        """Send the oldest operations to a second node, if they have waited unusually long."""
        racing = (op for op in self._open.values() if op.may_race and not self._may_wait(op))
        for operation in list(islice(racing, BURST)):
            [(asked, asked_at)] = operation.asked.items()
            if is_arriving(operation.request.id, asked, self._nodes):
                self._hedged.on_arriving(asked, now - asked_at, now)
                operation.is_hedge_deferred = type(operation.request) is Get
                if operation.may_await_reply(now):
                    continue
            owners = candidates_for(operation, self._nodes, forwards=False)
            if now - asked_at < NEAR_WAIT_S and on_own_host(operation, [asked], self._nodes):
                owners = on_own_host(operation, owners, self._nodes)
            nodes = self._hedged.by_link_speed(self._hedged.quick(owners, now), now)
            if nodes and self._hedged.spend(nodes[0], now - asked_at):
                operation.asked[nodes[0]] = now
                operation.was_delayed = True
                request = Envelope(self._client_id, nodes[0], operation.request)
                self._nodes.links[nodes[0]].send([request])

    def tick(self, now: float) -> None:
        """Time out operations, and retry unrouted and slow ones. Call this every `TICK_S`."""
        for operation in [op for op in self._open.values() if op.deadline <= now]:
            if self._window.holds(operation):
                operation.renew(self._window.progress_at)
            if operation.deadline <= now:
                self._settle(operation.request.id, self._timeout_outcome(operation))
        self._direct.check(now)
        self._send_unrouted()
        self._send_hedged_requests(now)

    def on_ring_change(self) -> None:
        """Retry the operations that were waiting for a node.

        The first ring also restarts their timeouts, because fetching it over a slow link may
        have used up much of their time.
        """
        if not self._has_ring:
            self._has_ring = True
            for operation in self._unrouted:
                operation.renew(self._clock.monotonic())
        self._send_unrouted()

    def _send_unrouted(self) -> None:
        now = self._clock.monotonic()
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
            return
        self._window.release(operation)
        if self._window.waiting:
            self._wake()
        if operation.orders:
            self._end_turn(operation, outcome)
        else:
            self._complete(operation, outcome)

    def _complete(self, operation: Operation, outcome: Outcome) -> None:
        self._async_bytes -= operation.weight if operation.call.is_async else 0
        operation.call.settle(operation, outcome)

    def _end_turn(self, write: Operation, outcome: Outcome) -> None:
        """Complete a write and the puts that waited for it, or let it wait for a later write."""
        orders = write.orders
        error = share_of(outcome, write.key)
        if isinstance(error, OutcomeUnknown) and write.is_followed:
            write.await_follower(error)
            self._open[write.turn] = write
        else:
            self._complete(write, outcome)
        for key, order in orders.items():
            share = share_of(outcome, key)
            for turn, reply in order.end(write.turn, share if type(share) is PutReply else None):
                if (waiting := self._open.get(turn)) and waiting.unknown:
                    self._settle(turn, reply or waiting.unknown)

    def _share(self, batch: CoalescedOperation, outcome: Outcome) -> None:
        """Pass a batch's outcome on to its operations, and resend those that it doesn't cover."""
        again = []
        for member, share in batch.shares(outcome):
            if share is not None:
                self._settle(member.request.id, share)
            elif member.request.id in self._open:
                again.append(member)
        self._send(again)

    def _timeout_outcome(self, operation: Operation) -> Message | DynamoError:
        """Return the error that best explains why an operation has reached its deadline."""
        if operation.unknown:
            return operation.unknown
        carrier = self._open.get(operation.sent_as, operation)
        if failed := operation.failed or carrier.failed:
            return failed
        if carrier.refusal and not carrier.asked:
            return carrier.refusal
        what = f"{operation.name} of {operation.key!r}"
        if self._window.holds(operation) and self._window.progress_at > operation.began_at:
            return Overloaded(
                f"{what} was not sent within {operation.timeout_s:g} s: earlier puts of this "
                "client are still in progress; use fewer callers, or a longer timeout"
            )
        for link in self._nodes.links.values():
            if link.has_queued(operation.sent_as):
                return Overloaded(
                    f"{what} was not sent within {operation.timeout_s:g} s: the queue for the node "
                    f"at {link.address} is too long; use fewer callers"
                )
        if operation.is_moving and operation.is_strict and self._may_wait(operation):
            return Unreachable(
                f"{what} had not ended after {operation.timeout_s:g} s, while bulk work yields to "
                "an application (see `dynamo stats`); give it a longer timeout, or none"
            )
        if operation.is_moving and operation.is_strict:
            return Unreachable(
                f"{what} was still on its way after {operation.timeout_s:g} s, because a link is "
                "slow; without a timeout it goes on for as long as bytes are moving"
            )
        remedy = "check the link, see `dynamo status`, start nodes with `mapreduce up`"
        asked = ", ".join(self._nodes.addresses)
        return Unreachable(
            f"{what} had no answer after {operation.timeout_s:g} s from any node of {asked}; "
            + (problems(self._nodes.addresses) or remedy)
        )

    def prepare(self, envelope: Envelope) -> Envelope | None:
        """Update a queued request just before it is sent. Return None if it is no longer needed."""
        if envelope.message.id == self._direct.id:
            return envelope
        operation = self._open.get(envelope.message.id)
        if operation is None:
            return None
        if not operation.sent_at:
            operation.sent_at = self._clock.monotonic()
        # A hedged request is not marked as a repetition, because both replies say what was written.
        elif len(operation.asked) < 2:
            operation.request = repeated(operation.request)
        request = self._with_timeout(operation)
        return operation.envelope(envelope.sender, envelope.receiver, request)

    def _with_timeout(self, operation: Operation) -> ClientRequest:
        """Return the request with a timeout that ends slightly before the caller's."""
        if isinstance(operation.request, GetRing):
            return operation.request
        left_s = operation.deadline - self._clock.monotonic()
        timeout_s = max(left_s - GRACE_S, left_s * 0.8, 0.001)
        return msgspec.structs.replace(operation.request, timeout_s=timeout_s)

    def on_replies(self, replies: list[Envelope]) -> None:
        """Handle the replies and progress reports that a link has received."""
        again = []
        now = self._clock.monotonic()
        for reply in replies:
            node = reply.sender
            message = reply.message
            if message.id == self._direct.id:
                self._direct.on_reply(node, message, now)
            operation = self._open.get(message.id)
            if operation is None:
                continue
            if type(operation.request) is Put and type(message) is not ErrorReply:
                self._window.progress_at = now
            if type(message) is Progress:
                operation.on_progress(now)
            elif isinstance(message, ErrorReply):
                again += self._on_error(operation, node, message, now)
            else:
                again += self._on_answer(operation, node, message, now)
        self._send(again)

    def _on_answer(
        self, operation: Operation, node: str, answer: Message, now: float
    ) -> list[Operation]:
        """Handle a reply that is not an error. Return `[operation]` if it must be sent again."""
        if len(operation.asked) > 1 and isinstance(answer, PutReply) and answer.overtakers:
            # The put must not receive a later timestamp while the other node may still write it.
            operation.leave_race(node, answer)
            return []
        if not self._may_wait(operation):  # throttled bulk work says nothing about a node's speed
            self._hedged.answered(node, operation.asked, now)
        operation.asked.clear()
        if isinstance(answer, PutReply) and self._begin_next_round(operation, answer):
            return [operation]
        self._settle(answer.id, answer)
        return []

    def _on_error(
        self, operation: Operation, node: str, error: ErrorReply, now: float
    ) -> list[Operation]:
        """Handle an error reply. Return `[operation]` if it must be sent again now."""
        if error.reason in (*_DECLINED, ErrorReason.QUORUM) and node not in operation.asked:
            return []  # a late reply over a link that had failed
        if error.reason in _DECLINED:
            self._hedged.avoid(node, now)
        if error.reason is ErrorReason.QUORUM:
            after_s = operation.timeout_s - (operation.deadline - now)
            error = operation.failed = closest(operation.failed, error, after_s)
        operation.tried.add(node)
        if len(operation.asked) > 1:
            operation.leave_race(node, error)
            return []
        operation.asked.clear()
        if error.reason in _DECLINED:
            return self._on_declined(operation, error, now)
        may_repeat = not operation.round and operation.deadline - now > RETRY_S
        if error.reason is ErrorReason.QUORUM and may_repeat:
            return [operation]
        self._settle(operation.request.id, error)
        return []

    def _on_declined(self, operation: Operation, error: ErrorReply, now: float) -> list[Operation]:
        del self._open[operation.request.id]
        operation.on_declined(error)
        operation.renumber(self._next_id())
        self._open[operation.request.id] = operation
        if error.reason is ErrorReason.OVERDUE:
            return [operation]
        operation.renew(now)
        self._window.progress_at = now
        self._postpone(operation, RETRY_S * self._chance())  # jitter spreads out the retries
        return []

    def _begin_next_round(self, operation: Operation, reply: PutReply) -> bool:
        """Prepare another round if a put met a later timestamp; return whether there is one.

        The new round has a new request id, so late replies to this round are ignored.
        """
        if not (reply.overtakers or operation.overtaken):
            return False
        if not operation.next_round(reply, self._next_id(), self._clock, self._chance):
            return False
        self._open[operation.request.id] = self._open.pop(reply.id)
        return True

    def on_lost(self, requests: list[Envelope], error: DynamoError) -> None:
        """Handle requests that will receive no reply, although a node may have executed them."""
        again = []
        for request in requests:
            id = request.message.id
            node = request.receiver
            if id == self._direct.id:
                self._direct.on_reply(node, None, self._clock.monotonic())
            operation = self._open.get(id)
            if operation is None or node not in operation.asked:
                continue
            operation.tried.add(node)
            if len(operation.asked) > 1:
                operation.leave_race(node, None)
                continue
            operation.asked.clear()
            if isinstance(error, Overloaded):
                operation.refusal = ErrorReply(id, ErrorReason.OVERLOADED, str(error))
                self._postpone(operation, RETRY_S)
            elif isinstance(error, RequestError):
                self._settle(id, error)
            elif not operation.round:
                again.append(operation)
            elif isinstance(error, NotSent):
                operation.sent_at = 0.0
                again.append(operation)
            else:
                self._settle(id, error)
        self._send(again)
