"""The driver of a node: step, send copies, commit, reply.

    take all waiting envelopes → node.step → send copies → one commit with one fsync → send the rest

A commit runs in a thread. Meanwhile the gevent hub accepts calls, whose requests form the
batch of the next step (group commit). If a commit is overdue, the driver declines the
requests that other nodes can serve: see `dynamo.protocol.cluster.disk_watch`. Most reads of a
single local copy need no step, and are answered at once.

If a commit fails, the node's memory is ahead of its disk, but none of the lost writes has
been acknowledged. Without restarting the process, the driver loads a read-only `Node` from
the disk and passes it all unanswered requests. When the disk accepts writes again, the node
is replaced once more. If the disk is merely full, the read-only node still accepts deletes,
and commits them using the disk's reserved space.

A transient read error, such as too many open files, aborts the step halfway. The driver then
also replaces the node, and fails the unanswered requests with that error.
"""

import logging
import math
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import count
from typing import Any, TypeVar, cast

import gevent
import gevent.event
import msgspec
from gevent.hub import get_hub

from dynamo import release
from dynamo.disk.contract import Disk
from dynamo.disk.unreadable import Unreadable
from dynamo.errors import DynamoError, NodeFailed, Overloaded, ReadOnly, Unreachable
from dynamo.keyfiles import Role
from dynamo.net import traffic, wire
from dynamo.net.identity import Incompatible, other_node
from dynamo.net.server.busy_period import BusyPeriod
from dynamo.net.server.folder_guard import FolderGuard, needs_check
from dynamo.net.server.inbox import Inbox
from dynamo.net.server.metrics import Metrics
from dynamo.net.server.permissions import filter_frame, refusal_for
from dynamo.net.server.resources import Resources
from dynamo.net.server.session import Session
from dynamo.net.server.state_log import StateLog
from dynamo.net.transport.access import ANYONE, Caller
from dynamo.net.transport.failures import failure
from dynamo.net.transport.link import HOLD_S, Links, PeerRestarted, PeerStopped
from dynamo.net.transport.queue import Budget
from dynamo.net.transport.sockets import shared
from dynamo.net.transport.waiting import wait_for
from dynamo.protocol.cluster.disk_watch import DiskWatch
from dynamo.protocol.messages import (
    OPERATORS,
    Envelope,
    ErrorReason,
    ErrorReply,
    Get,
    GetReply,
    KeyRequest,
    Message,
    Put,
    Request,
    RequestLost,
)
from dynamo.protocol.node import Node, StepResult

log = logging.getLogger("dynamo.loop")

STEP_BYTES = 8 << 20
"""The approximate limit on the bytes that a step takes from the inbox, and on its disk reads.

This bounds the size of the step's replies, and how long the step occupies the gevent hub.
"""
STEP_S = 0.01
"""How long a step keeps taking envelopes while an application is active.

The application's replies wait for the whole step. Without an application, longer steps save fsyncs.
"""
MIN_DEDUCTED_WAIT_S = 0.05
"""The minimum wait in the inbox that is subtracted from a request's timeout."""
ANSWERS_BYTES = 256 << 20
"""The maximum total size of the replies that callers have not fetched yet."""
SESSION_TIMEOUT_S = 30.0
"""How long a caller may be silent before its session is dropped."""
SESSIONS_KEPT = 1000
"""The number of sessions above which idle sessions are dropped before their timeout."""
OWN = "own-"
"""The sender prefix of the server's own requests, which the client metrics leave out."""
POLL_S = 2.0
"""How often to check whether a read-only disk accepts writes again."""
UNREADABLE_S = 0.2
"""The pause before reloading the node after a transient read error."""
TIDY_S = 2.0
"""How often to run the disk's background maintenance (`Disk.tidy`)."""
TIDY_PAUSE_S = 0.02
"""The pause between two slices of disk maintenance, which lets commits run."""

Result = TypeVar("Result")


class NodeLoop:
    """Runs a `Node` with its disk and its links to the other members, in one gevent hub.

    `make_node` loads the node from the disk, each time with a new incarnation number. Its
    argument is the reason why the node is read-only, or "" for a writable node. `timeout_s`
    is the cluster's default request timeout.
    """

    def __init__(
        self, make_node: Callable[[str], Node], disk: Disk, timeout_s: float = 10.0
    ) -> None:
        self._timeout_s = timeout_s
        self._make_node = make_node
        node = self.node = make_node("")
        self.handled: Counter[str] = Counter()
        """Number of messages handled, by type."""
        self.metrics = Metrics(time.monotonic())
        self._state_log = StateLog(node.name, time.monotonic())
        self._resources = Resources(disk)
        self._disk = disk
        self._has_unused_acceptance = disk.accepts_outdated
        self._watch = DiskWatch()
        self._inbox = Inbox()
        self._busy = BusyPeriod()
        self._sessions: dict[str, Session] = {}
        self._guard = FolderGuard(self.read)
        self._unchecked: dict[int, Envelope] = {}
        """The puts that are waiting for the check of folder rules, by `id(envelope)`."""
        self._answers = Budget(ANSWERS_BYTES)
        self._poll_at = math.inf
        """When to check next whether the disk accepts writes again."""
        self._read_only = ""
        """The latest reason why the disk is read-only, or "". The `Node` keeps the first reason."""
        self._plain_calls = count(1)
        self._settled: gevent.event.AsyncResult = gevent.event.AsyncResult()
        self._stopping = False
        self._failure: NodeFailed | None = None
        """A fatal error from the disk's background maintenance, which `run` raises."""
        self._links = Links(
            node.name, lambda: self.node.view.addresses, self._on_replies, self._on_lost, shared()
        )

    def exchange(self, frame: bytes, caller: Caller = ANYONE) -> bytearray:
        """Accept a caller's requests; return the replies that are ready for it.

        See `dynamo.net.transport.link`.
        """
        decoded = wire.decode(frame)
        for receiver in {envelope.receiver for envelope in decoded.envelopes}:
            # A receiver with a colon is an address, which a caller may use instead of a name.
            if receiver != self.node.name and ":" not in receiver:
                raise Incompatible(other_node(self.node.name, receiver))  # the caller reconnects
        refused: list[Envelope] = []
        if caller.role is not Role.SERVER or decoded.address.startswith(OPERATORS):
            decoded, refused = filter_frame(decoded, refusal_for(caller))
        address = decoded.address
        if address in self.node.view.members:
            self._state_log.heard(address, time.monotonic())
            self._links.heard(address)
        is_only_request = decoded.unanswered == len(decoded.envelopes) == 1 and not refused
        if is_only_request and (reply := self._read_now(decoded.envelopes[0])):
            return wire.encode(wire.Frame(self.node.name, 0, [reply]))
        session = self._submit(address, decoded.envelopes, caller)
        ready = session.collect(HOLD_S, decoded.connection) + session.take_progress()
        return wire.encode(wire.Frame(self.node.name, session.undelivered, ready + refused))

    def _read_now(self, request: Envelope) -> Envelope | None:
        """Return the reply to `request` if the node can answer it without a step."""
        now = time.monotonic()
        if self._watch.is_overdue(now):  # reading a disk that hangs would block the whole server
            return None
        reply = self.node.read_now(request, now, time.time())
        if reply is not None:
            self.handled[type(request.message).__name__] += 1
            for kind, _, keys in self.metrics.begun([request]).values():
                self.metrics.answered((kind, now, keys))
            self._on_answered(request, reply.message, self._busy.earliest_arrival(now))
        return reply

    def ask(
        self,
        operation: str,
        key: str,
        make: Callable[[int], Message],
        timeout_s: float,
        caller: Caller = ANYONE,
    ) -> Message:
        """Submit one request to the node and return its reply.

        `make` builds the request from a request id. Raises `DynamoError` if the request
        fails or times out.
        """
        is_application = traffic.of_key(key) is traffic.Traffic.APPLICATION
        replies = self._replies("plain-", [make(1)], timeout_s, caller, is_application)
        if not replies:
            raise Unreachable(f"{operation} of {key!r} had no answer after {timeout_s} s")
        reply = replies[0]
        if isinstance(reply, ErrorReply):
            raise failure(reply, operation, key)
        return reply

    def read(self, keys: Collection[str], r: int, timeout_s: float) -> dict[str, tuple[bytes, ...]]:
        """Read the values of `keys` from the cluster for the server's own use.

        An `r` or `timeout_s` of 0 selects the cluster's setting.
        """
        values: dict[str, tuple[bytes, ...]] = {}
        wait_s = timeout_s or self._timeout_s
        # Replies are limited in size, so several rounds may be needed.
        while missing := [key for key in keys if key not in values]:
            batches: dict[int, list[str]] = {}
            for key in missing:
                batches.setdefault(self.node.view.partition_of(key), []).append(key)
            gets = [Get(id, tuple(batch), 0, r, timeout_s) for id, batch in batches.items()]
            replies = self._replies(OWN, gets, wait_s, ANYONE)
            if not replies:
                raise Unreachable(f"get of {missing[0]!r} had no answer after {wait_s} s")
            for reply in replies:
                batch = batches[reply.id]
                if isinstance(reply, ErrorReply):
                    raise failure(reply, "get", batch[0])
                siblings = cast(GetReply, reply).siblings
                values.update(zip(batch, (entry.values for entry in siblings)))
        return values

    def _replies(
        self,
        sender: str,
        requests: Sequence[Message],
        timeout_s: float,
        caller: Caller,
        is_application: bool = False,
    ) -> list[Message]:
        """Submit requests in a temporary session and return their replies.

        Some replies may be missing if the others fill a frame, or if the timeout passes.
        """
        address = f"{sender}{next(self._plain_calls)}"
        envelopes = [
            Envelope(address, self.node.name, request, is_application=is_application)
            for request in requests
        ]
        session = self._submit(address, envelopes, caller)
        replies = session.collect(timeout_s + 1.0)
        self._sessions.pop(address, None)
        session.drop()
        return [reply.message for reply in replies]

    def run(self) -> None:
        """Serve until `stop` is called, or the node refuses its outdated disk.

        Raises `NodeFailed` if the disk is gone, or if the cluster is not the configured one.
        """
        tidying = gevent.spawn(self._tidy_disk)
        try:
            while not (self._stopping or self.node.gossip.has_refused):
                try:
                    self._step()
                except Unreadable as error:
                    self._recover_from(error)
        finally:
            tidying.kill()
        if self._failure:
            raise self._failure

    def _step(self) -> None:
        self._inbox.wait(self._until_wake())
        if time.monotonic() >= self._poll_at:
            self._poll_disk()
        began = time.monotonic()
        self._busy.begin(began)
        step = self.node.step(self._next_envelopes(), began, time.time())
        ended = time.monotonic()
        self._busy.end(ended)
        self.node.admission.on_step(ended - began, began)
        self._send(step.before_commit)
        if self._committed(self._watch.with_probe(step, time.monotonic())):
            self._send(step.after_commit)
            if self._has_unused_acceptance and self.node.gossip.knows_its_disk:
                self._has_unused_acceptance = False
                _in_thread(self._disk.end_acceptance)
        if self.node.gossip.incompatible:
            raise NodeFailed(self.node.gossip.incompatible)
        if not self._settled.ready() and self.node.gossip.settled:
            self._settled.set(None)
        self._state_log.check(self.node, self.metrics.refused, time.monotonic())
        self._state_log.check_disk(self._watch.overdue_s(time.monotonic()))

    def _tidy_disk(self) -> None:
        while True:
            try:
                has_more = _in_thread(self._disk.tidy)
            except NodeFailed as error:
                self._failure = error
                self.stop()
                return
            if self._disk.lacks_files:
                self._disk.lacks_files = False
                for partition in self._disk.partition_bytes():
                    self.node.scrub.request(partition)
                self._inbox.wake()
            gevent.sleep(TIDY_PAUSE_S if has_more else TIDY_S)

    def _next_envelopes(self) -> Iterator[Envelope]:
        """Yield envelopes from the inbox, up to the limits of one step."""
        read_limit = self.node.read_bytes + STEP_BYTES
        ends_at = time.monotonic() + STEP_S if self.node.admission.latency_s else math.inf

        def may_continue() -> bool:
            return self.node.read_bytes < read_limit and time.monotonic() < ends_at

        for envelopes, waited_s in self._inbox.slices(STEP_BYTES, may_continue):
            self.handled.update(type(envelope.message).__name__ for envelope in envelopes)
            self.node.now = time.monotonic()
            yield from self._with_remaining_timeouts(envelopes, waited_s)
            # Let other greenlets answer calls, or callers would consider this node down.
            if self._inbox:
                self._busy.end(time.monotonic())
                gevent.idle(get_hub().loop.MAXPRI)
                self._busy.begin(time.monotonic())

    def _with_remaining_timeouts(
        self, envelopes: list[Envelope], waited_s: float
    ) -> Iterator[Envelope]:
        """Yield the envelopes, subtracting their wait in the inbox from their timeouts.

        A request with less than half of its timeout left is declined, because it might time
        out halfway. Its client then retries it.
        """
        for envelope in envelopes:
            message = envelope.message
            if (
                waited_s < MIN_DEDUCTED_WAIT_S
                or not isinstance(message, KeyRequest)
                or not message.timeout_s
            ):
                yield envelope
            elif waited_s < message.timeout_s / 2:
                left_s = message.timeout_s - waited_s
                message = msgspec.structs.replace(message, timeout_s=left_s)
                yield msgspec.structs.replace(envelope, message=message)
            else:
                detail = f"it waited in the queue of {self.node.name} for {waited_s:.1f} s"
                self._send([envelope.decline(ErrorReason.OVERLOADED, f"{detail}; send less")])

    def _committed(self, step: StepResult) -> bool:
        """Commit the step's writes and return whether that succeeded.

        If the disk rejects the writes, the node is replaced by a read-only node.
        """
        try:
            if step.writes:
                self._commit(step)
        except ReadOnly as error:
            log.warning("node %s is read-only: %s", self.node.name, error)
            self._poll_at = time.monotonic() + POLL_S
            self._replace_node(f"{self.node.name} is read-only: {error}")
            return False
        return True

    def _commit(self, step: StepResult) -> None:
        began = time.monotonic()
        self._watch.begin(step, began)
        commit = partial(self._disk.commit, use_reserve=self.node.deletes_only)
        result = _start_in_thread(lambda: commit(step.writes, sync=step.sync))
        while not result.ready() and (left_s := self._watch.due_at - time.monotonic()) > 0:
            wait_for(result, left_s)
        if not result.ready():
            self._give_back()
        _result_of(result)
        self.node.on_committed()
        self._watch.end(time.monotonic())
        self.metrics.committed(len(step.writes), began)
        if self._disk.needs_rebuild:  # a node's first commit contains its bootstrap markers
            _in_thread(self._disk.confirm_rebuild)

    def _give_back(self) -> None:
        """Answer or decline all requests that need not wait for the overdue commit."""
        for reply in self.node.give_back(time.monotonic()):
            session = self._sessions.get(reply.receiver)
            if session and session.awaits(reply.message.id):
                session.answer(reply)
        self._inbox.remove(self._turn_away)
        self._unchecked = {
            id: put for id, put in self._unchecked.items() if not self._turn_away(put)
        }
        self._state_log.check_disk(self._watch.overdue_s(time.monotonic()))

    def _turn_away(self, request: Envelope) -> bool:
        """Answer a request at once if the disk is too slow for it, and return True if so."""
        reply = self._watch.reply_to(request, self.node, time.monotonic())
        if reply is not None:
            self._send([reply])
        return reply is not None

    def _poll_disk(self) -> None:
        """Replace the node if its disk accepts writes again, or at least deletes."""
        self.node.is_recovering = True
        try:
            _in_thread(self._disk.recover)
        except ReadOnly as error:
            log.debug("node %s is still read-only: %s", self.node.name, error)
            self._poll_at = time.monotonic() + POLL_S
            self._read_only = f"{self.node.name} is read-only: {error}"
            if not self.node.deletes_only and self._disk.accepts_deletes():
                self._replace_node(self._read_only)
        else:
            log.warning("node %s accepts writes again", self.node.name)
            self._poll_at = math.inf
            self._replace_node("")

    def _recover_from(self, error: Unreadable) -> None:
        """Fail all unanswered requests, so that they are tried elsewhere, and replace the node."""
        self.node.is_recovering = True
        detail = f"{self.node.name} {error}"
        self._state_log.unreadable(str(error), time.monotonic())
        while not self._stopping:
            for session in list(self._sessions.values()):
                for request in session.unanswered:
                    failed = ErrorReply(request.message.id, ErrorReason.QUORUM, detail, needed=1)
                    session.answer(request.reply(failed))
            gevent.sleep(UNREADABLE_S)
            with suppress(Unreadable):
                self._replace_node(self._read_only)
                return

    def _replace_node(self, read_only: str) -> None:
        """Load a new node from the disk, and give it all unanswered requests."""
        self.node = self._make_node(read_only)
        self._read_only = read_only
        self._state_log.node_replaced()
        self._watch = DiskWatch()  # a read-only disk can't be probed
        self._inbox.clear()
        for session in self._sessions.values():
            admitted = (r for r in session.unanswered if id(r) not in self._unchecked)
            self._inbox.force([request.repeated() for request in admitted])

    def status(self) -> dict[str, Any]:
        """Return this node's state and metrics, as plain values with string keys."""
        now = time.monotonic()
        own = self.node.status(now, time.time())
        partitions = own["ring"]["partitions"]
        return {
            **own,
            "read_only": self._read_only,
            "overdue_s": self._watch.overdue_s(now),
            **self._state_log.status(now),
            **self.metrics.status(now),
            **self._resources.status(partitions, self.node.deletes_only, self._watch.is_hung(now)),
            "queues": self._queues(),
            "handled": dict(self.handled),
            "protocol": release.PROTOCOLS["client"],
            "protocols": release.PROTOCOLS,
            "incompatible": self._links.refusals(),
        }

    def _queues(self) -> dict[str, Any]:
        """Return the size of the inbox, of the open requests and of the queues to other members."""
        sessions = self._sessions.values()
        return {
            "inbox_requests": len(self._inbox),
            "inbox_bytes": self._inbox.bytes,
            "callers": len(sessions),
            "unanswered": sum(session.in_progress for session in sessions),
            "to_members": self._links.backlogs(),
        }

    def wait_until_settled(self, timeout_s: float | None = None) -> bool:
        """Wait until the node knows that its disk is up to date, and serves requests.

        Return False if that takes longer than `timeout_s`.
        """
        self._settled.wait(timeout_s)
        return bool(self._settled.ready())

    def stop(self) -> None:
        """Make `run` return after the current step has been committed and sent."""
        self._stopping = True
        self._inbox.wake()

    def close(self) -> None:
        """Close the links to the other members."""
        self._links.close()

    def _until_wake(self) -> float | None:
        """Return the seconds until the next timer is due, or None if no timer is set."""
        wakes = self.node.next_wake(), self._state_log.next_check(), self._poll_at
        wake_at = min([at for at in (*wakes, self._watch.probe_at) if at is not None])
        return None if wake_at == math.inf else max(wake_at - time.monotonic(), 0.0)

    def _submit(self, address: str, envelopes: list[Envelope], caller: Caller = ANYONE) -> Session:
        """Queue a caller's new requests for the node, and return the caller's session."""
        # The replies for callers that are gone must not use up the capacity of the others.
        is_crowded = self._answers.used_bytes > self._answers.limit_bytes // 2
        if is_crowded or address not in self._sessions:
            self._drop_idle_sessions()
        session = self._sessions.get(address)
        if session is None:
            session = self._sessions[address] = Session(
                self.metrics,
                of_client=not address.startswith(OWN) and address not in self.node.view.members,
                budget=self._answers,
                on_answered=self._on_answered,
            )
        me = self.node.name
        requests = [
            # A caller may know only this node's address, not its name
            # (`dynamo.net.transport.probe`).
            envelope if envelope.receiver == me else msgspec.structs.replace(envelope, receiver=me)
            for envelope in envelopes
            if isinstance(envelope.message, Request) and not session.has(envelope)
        ]
        session.expect(requests, bulk_waits=self.node.bulk.is_in_use)
        if self._watch.is_overdue(time.monotonic()):
            requests = [request for request in requests if not self._turn_away(request)]
        if caller.role is Role.USER:
            puts = [request for request in requests if needs_check(request.message)]
            if puts:
                self._unchecked.update((id(put), put) for put in puts)
                gevent.spawn(self._check, session, puts, caller.name)
                requests = [request for request in requests if id(request) not in self._unchecked]
        self._admit(session, requests)
        return session

    def _on_answered(self, request: Envelope, reply: Message, arrived_at: float) -> None:
        now = time.monotonic()
        self.node.on_answered(request, reply, now - arrived_at, now)

    def _check(self, session: Session, puts: list[Envelope], user: str) -> None:
        """Queue the puts that the folder rules permit, and refuse the others.

        This runs in its own greenlet, because the check may read from the store. Puts that
        were declined in the meantime because of a slow disk are skipped.
        """
        try:
            refusals = self._guard.refusals(user, [cast(Put, put.message) for put in puts])
        finally:
            waiting = {id(put) for put in puts if self._unchecked.pop(id(put), None)}
        checked = [(put, refusal) for put, refusal in zip(puts, refusals) if id(put) in waiting]
        self._admit(session, [put for put, refusal in checked if refusal is None])
        for put, refusal in checked:
            if refusal is not None:
                session.answer(put.reply(refusal))

    def _admit(self, session: Session, requests: list[Envelope]) -> None:
        """Add requests to the inbox, and decline those that don't fit."""
        if requests and (left_out := self._inbox.put(requests)):
            detail = f"the queue of {self.node.name} is full, {self._inbox.bytes:,} bytes"
            reason = ErrorReason.OVERLOADED
            remedy = "send less"
            # Clients wait and retry after OVERLOADED, which is futile if the disk hangs.
            if self._watch.is_hung(time.monotonic()):
                reason = ErrorReason.OVERDUE
                remedy = "its disk hangs, see `dynamo status`"
            for request in left_out:
                session.answer(request.decline(reason, f"{detail}; {remedy}"))

    def _drop_idle_sessions(self) -> None:
        """Drop the sessions of callers that are gone and, if there are many, all idle ones."""
        gone_at = time.monotonic() - SESSION_TIMEOUT_S
        for address, session in list(self._sessions.items()):
            idle = session.idle and len(self._sessions) > SESSIONS_KEPT
            if idle or (session.heard_at < gone_at and not session.in_progress):
                self._sessions.pop(address).drop()

    def _send(self, envelopes: list[Envelope]) -> None:
        """Put replies into the sessions of their callers; send requests to their members."""
        by_peer: dict[str, list[Envelope]] = {}
        for envelope in envelopes:
            if isinstance(envelope.message, Request):
                by_peer.setdefault(envelope.receiver, []).append(envelope)
            elif session := self._sessions.get(envelope.receiver):
                session.answer(envelope)
        for peer, requests in by_peer.items():
            self._links.send(peer, requests)

    def _on_replies(self, replies: list[Envelope]) -> None:
        if replies:
            self._state_log.heard(replies[0].sender, time.monotonic())
        self._inbox.force(replies)  # the node itself bounds the number of its own requests

    def _on_lost(self, requests: list[Envelope], error: DynamoError) -> None:
        """Tell the node that its requests to another member were lost.

        A full queue is reported as an overload, so that the member is not considered down.
        """
        log.debug("%d requests lost: %s", len(requests), error)
        full = isinstance(error, Overloaded)
        if isinstance(error, PeerStopped):
            self._state_log.gone(requests[0].receiver)  # all requests have the same receiver
        self._state_log.refused_by(self._links.refusals())
        failures = []
        for request in requests:
            id = request.message.id
            lost = RequestLost(id, silent=not isinstance(error, PeerRestarted))
            failure = ErrorReply(id, ErrorReason.OVERLOADED, str(error)) if full else lost
            failures.append(Envelope(request.receiver, self.node.name, failure))
        self._inbox.force(failures)


def _in_thread(work: Callable[[], Result]) -> Result:
    """Run `work` in a thread and wait for its result without blocking other greenlets."""
    return cast(Result, _result_of(_start_in_thread(work)))


def _start_in_thread(work: Callable[[], object]) -> gevent.event.AsyncResult:
    def caught() -> tuple[object, Exception | None]:
        # Return the exception instead of raising it, because gevent prints every exception
        # that leaves a thread, even if the caller handles it.
        try:
            return work(), None
        except Exception as error:
            return None, error

    return get_hub().threadpool.spawn(caught)


def _result_of(started: gevent.event.AsyncResult) -> object:
    result, error = started.get()
    if error is not None:
        raise error
    return result
