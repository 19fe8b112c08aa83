"""The state of a client's unfinished calls. A `Call` has one `Operation` for each request."""

import logging
import math
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Generic, NamedTuple, TypeVar

import msgspec
from gevent import GreenletExit

from dynamo.errors import DynamoError, OutcomeUnknown, Overtaken
from dynamo.net import wire
from dynamo.net.client.put_order import STEP_S, KeyOrder
from dynamo.net.client.surroundings import Clock
from dynamo.net.traffic import Traffic
from dynamo.net.transport.failures import failure
from dynamo.protocol.messages import (
    ClientRequest,
    Envelope,
    ErrorReply,
    Get,
    GetRing,
    KeyRequest,
    Message,
    Put,
    PutReply,
    Round,
    repeated,
    with_dots,
)
from dynamo.protocol.overtaken import OvertakenPut
from dynamo.protocol.settings import MAX_REQUEST_S
from dynamo.system.interrupts import RemoteResult

log = logging.getLogger("dynamo.client")


class PartlyWritten(NamedTuple):
    """The outcome of a put in which some keys failed. `reply` applies to the other keys."""

    reply: PutReply
    failed: Mapping[str, DynamoError]


Outcome = Message | DynamoError | PartlyWritten
"""The result of one operation."""

Result = TypeVar("Result")

RACING_BYTES = 64 << 10
"""The maximum size of a hedged request. A larger request may be slow just because of its size."""

NO_ORDERS: Mapping[str, KeyOrder] = {}


class Operation:
    """One request in progress, with the state of its retries.

    It times out after `timeout_s`, not counting time in which the process was stopped. Unless
    `is_strict` is set, each `Progress` message restarts the timeout.
    """

    __slots__ = (
        "__weakref__",
        "again_at",
        "asked",
        "began_at",
        "call",
        "deadline",
        "ends_by",
        "failed",
        "is_ahead",
        "is_awaited",
        "is_hedge_deferred",
        "is_moving",
        "is_strict",
        "keeps_time",
        "key",
        "may_return",
        "name",
        "orders",
        "overtaken",
        "refusal",
        "request",
        "sent_as",
        "sent_at",
        "timeout_s",
        "traffic",
        "tried",
        "turn",
        "unknown",
        "was_delayed",
        "weight",
    )

    def __init__(
        self,
        name: str,
        key: str,
        request: ClientRequest,
        timeout_s: float,
        began_at: float = 0.0,
        keeps_time: bool = False,
        is_strict: bool = True,
        traffic: Traffic = Traffic.OTHER,
    ) -> None:
        self.traffic = traffic
        self.name = name
        self.key = key
        self.request = request
        self.timeout_s = timeout_s
        self.is_strict = is_strict
        self.is_moving = False
        """Whether progress was reported: the request is on a slow link, or waits as bulk work."""
        self.is_hedge_deferred = False
        """Whether a get's reply was seen arriving. The get may then be hedged while it moves."""
        self.deadline = math.inf
        """When the operation times out. Delays before `start` don't count."""
        self.ends_by = math.inf
        self.began_at = began_at
        """The monotonic start time. For a put, it is taken just before the put's timestamp."""
        self.keeps_time = keeps_time
        """Whether the put's timestamp is fixed, so neither a retry nor a batch may advance it."""
        self.sent_at = 0.0
        """When the request was first sent; 0.0 while no node can have it."""
        self.tried: set[str] = set()
        """The nodes that did not answer, declined the request, or did not reach a quorum."""
        self.asked: dict[str, float] = {}
        """The nodes whose replies are awaited, at most two, with the time when each was asked."""
        self.may_return = False
        """Whether a slow node may give the request back, because another node can be asked."""
        self.refusal: ErrorReply | None = None
        """The latest reply from a node that declined because it was overloaded or too slow."""
        self.was_delayed = False
        """Whether a slow node delayed the request, so the client's later puts may be ahead."""
        self.orders = NO_ORDERS
        """For a blind write, the order of each key that overlapping writes of the client share."""
        self.turn = 0
        """The write's place in its `orders`. It is also an unused request id."""
        self.is_ahead = False
        """Whether `orders` made the write's timestamp later than the client's clock reading."""
        self.is_awaited = False
        """Whether a blocking call is still waiting for the operation."""
        self.unknown: OutcomeUnknown | None = None
        """While a followed put waits for a later write, its error in case none succeeds."""
        self.failed: ErrorReply | None = None
        """The quorum error of the try that came closest to success, if any try had one."""
        self.sent_as = request.id
        """The request id under which the operation is sent: its own, or that of its batch."""
        self.overtaken: tuple[OvertakenPut, PutReply] | None = None
        """For a put that met a write with a later timestamp: its retry state and first reply."""
        self.again_at = 0.0
        """When a postponed operation is retried, including on the nodes already tried."""
        self.weight = wire.estimated_bytes(Envelope("", "", request))
        self.call: Call[Any]

    def start(self, now: float) -> None:
        """Start the timeout, when the router receives the operation."""
        self.began_at = self.began_at or now
        self.deadline = now + self.timeout_s
        self.ends_by = now + MAX_REQUEST_S

    @property
    def is_large(self) -> bool:
        """Whether the request is so large that it gains little from sharing a call with others."""
        return self.has_many_keys

    @property
    def has_many_keys(self) -> bool:
        request = self.request
        if isinstance(request, Put):
            return len(request.items) > 1
        return isinstance(request, Get) and len(request.keys) > 1

    @property
    def round(self) -> Round | None:
        """The Paxos round of a compare-and-set or `get_current`; None for other requests."""
        return self.request.round if isinstance(self.request, KeyRequest) else None

    @property
    def may_race(self) -> bool:
        """Whether the request may be hedged: sent to a second node while the first still has it.

        The slower node may execute it at any later time, which is harmless only for reads and
        blind puts. A put with a context is recognised as a duplicate only for a limited number
        of later writes, and two coordinators could both find that a put's condition holds.
        """
        request = self.request
        if len(self.asked) != 1 or self.overtaken or self.weight > RACING_BYTES:
            return False
        if self.is_moving and not self.is_hedge_deferred:
            return False
        if not isinstance(request, Put):
            return not self.round  # two nodes must not propose with the same Paxos ballot
        return not request.condition and all(item.context is None for item in request.items)

    def may_await_reply(self, now: float) -> bool:
        """Return whether to wait for a reply that is arriving, instead of asking a second node.

        A strict timeout allows no waiting, because the second node may need all the time left.
        """
        return not self.is_strict and now - self.began_at < self.timeout_s / 2

    @property
    def is_followed(self) -> bool:
        """Whether nobody waits for this write, and the client has written its key again.

        While a caller is blocked, a later write comes from another thread, and is concurrent.
        """
        order = self.orders.get(self.key)
        return order is not None and order.last_turn > self.turn and not self.is_awaited

    def writer_of(self, key: str) -> "Operation":
        """Return the caller's operation whose value this put writes to `key`."""
        return self

    def take_turn(self, turn: int) -> None:
        """Place this write after the client's earlier writes of its keys."""
        put: Put = self.request  # type: ignore[assignment]
        written_at = put.written_at
        for order in self.orders.values():
            written_at = max(written_at, order.latest_at + STEP_S)
        if written_at > put.written_at:
            self.request = msgspec.structs.replace(put, written_at=written_at)
            self.is_ahead = True
        self.turn = turn
        for order in self.orders.values():
            order.begin(turn, written_at)

    def await_follower(self, unknown: OutcomeUnknown) -> None:
        """End the requests of a followed put, and make it wait under the id `turn`."""
        self.orders[self.key].wait(self.turn)
        self.orders = NO_ORDERS
        self.unknown = unknown
        self.overtaken = None
        self.asked.clear()
        self.renumber(self.turn)

    def envelope(self, sender: str, node: str, request: ClientRequest) -> Envelope:
        """Wrap `request` in an envelope that tells the node its priority and how long it may wait.

        Bulk work whose timeout can't be renewed by `Progress` may wait for half of that timeout.
        """
        may_wait_s = 0.0
        if self.traffic is Traffic.BULK and not isinstance(request, GetRing):
            is_fixed = self.is_strict or self.failed
            may_wait_s = (request.timeout_s if is_fixed else MAX_REQUEST_S) / 2
        is_application = self.traffic is Traffic.APPLICATION
        return Envelope(sender, node, request, self.may_return, is_application, may_wait_s)

    def leave_race(self, node: str, last: Message | None) -> None:
        """Stop waiting for one of the two nodes of a hedged request.

        `last` is that node's inconclusive reply, or None if it was lost. Unless the reply proves
        that nothing was written, the request is marked as a repetition.
        """
        self.asked.pop(node, None)
        if not _has_written_nothing(self.request, last):
            self.request = repeated(self.request)

    def on_declined(self, refusal: ErrorReply) -> None:
        """Record that the only node asked was overloaded, or gave the request back."""
        self.refusal = refusal
        self.was_delayed = True
        self.request = with_dots(self.request, refusal)
        if refusal.is_unwritten and isinstance(self.request, Put) and self.request.first_try:
            self.sent_at = 0.0

    def renumber(self, id: int) -> None:
        """Give the request a new id, so that late replies to earlier tries are ignored."""
        self.request = msgspec.structs.replace(self.request, id=id)
        self.sent_as = id

    def on_progress(self, now: float) -> None:
        self.is_moving = True
        self.renew(now)

    def renew(self, now: float) -> None:
        """Restart the timeout, unless it is strict or a node has reported a missing quorum."""
        if not self.is_strict and not self.failed:
            renewed = min(now + self.timeout_s, self.ends_by)
            self.deadline = max(self.deadline, renewed)

    def next_round(
        self, reply: PutReply, id: int, clock: Clock, chance: Callable[[], float]
    ) -> bool:
        """Handle a reply to a put that met a later timestamp, and return whether to send again.

        If so, `self.request` is now the next request, with the given `id`.
        """
        put: Put = self.request  # type: ignore[assignment]
        wall = clock.time()
        now = clock.monotonic()
        age_s = now - self.began_at
        if self.was_delayed and any(write.age_s <= age_s for write in reply.overtakers):
            # A repetition keeps its timestamp. A later one could order the put after writes
            # that really followed it.
            put = repeated(put)
        if self.overtaken is None:
            self.overtaken = OvertakenPut(self.began_at, chance, self.keeps_time), reply
        rounds, _ = self.overtaken
        rounds.sent_at = self.sent_at
        writers = {write.key: self.writer_of(write.key) for write in reply.overtakers}
        rounds.followed = {key for key, writer in writers.items() if writer.is_followed}
        following = rounds.next_round(put, reply, now, wall)
        for write in reply.overtakers:
            if order := writers[write.key].orders.get(write.key):
                order.note(rounds.later_than(write.written_at, wall))
                order.note(rounds.rewritten_at)
        if following is not None:
            self.request = msgspec.structs.replace(following, id=id)
            self.sent_at = 0.0
            self.failed = None
        return following is not None

    def outcome_after(self, last: Outcome) -> Outcome:
        """Return the outcome of the whole operation, given the outcome of its last request."""
        if self.overtaken is None:
            return last
        rounds, reply = self.overtaken
        failed: dict[str, DynamoError] = {
            key: OutcomeUnknown(self.name, key, later_s) for key, later_s in rounds.unknown.items()
        }
        failed |= {key: Overtaken(key, newer_at) for key, newer_at in rounds.refused.items()}
        put: Put = self.request  # type: ignore[assignment]
        if isinstance(last, ErrorReply):
            last = failure(last, self.name, put.key)
        if isinstance(last, DynamoError):
            failed.update({key: last for left in (put, *rounds.waiting) for key in left.keys})
        reply = last if isinstance(last, PutReply) else reply
        return PartlyWritten(reply, failed) if failed else reply


def share_of(outcome: Outcome, key: str) -> Message | DynamoError:
    """Return the part of a put's outcome that concerns `key`."""
    if isinstance(outcome, PartlyWritten):
        return outcome.failed.get(key, outcome.reply)
    return outcome


def _has_written_nothing(request: ClientRequest, reply: Message | None) -> bool:
    if isinstance(request, Put) and isinstance(reply, PutReply):
        return set(request.keys) <= set(reply.rejected)
    return isinstance(reply, ErrorReply) and reply.is_unwritten


class Call(Generic[Result]):
    """A group of operations that complete one future.

    `finish` receives their replies or errors, in the order of the operations. Its result or
    exception completes `future`. If `is_async` is set, the calling thread does not wait, and
    may start any number of further calls. An unfinished call keeps its `client` alive.
    """

    def __init__(
        self,
        operations: Sequence[Operation],
        finish: Callable[[Sequence[Outcome]], Result],
        is_async: bool = False,
        client: object = None,
    ) -> None:
        self._client = client
        self.operations = operations
        self.is_async = is_async
        self.future: RemoteResult[Result] = RemoteResult()
        # Requests can't be taken back: `cancel` returns False, and the result is accepted.
        self.future.set_running_or_notify_cancel()
        self.answered_after_s = 0.0
        """How long the last successful operation took."""
        self._created_at = time.monotonic()
        self._finish = finish
        self._outcomes: dict[int, Outcome] = {}
        for operation in operations:
            operation.call = self
            operation.is_awaited = not is_async

    def settle(self, operation: Operation, outcome: Outcome) -> None:
        """Record the outcome of one operation; the last one completes the future.

        An error reply is converted to an exception, except where the caller may retry: in a
        Paxos round, and in a batch whose other keys may succeed on their own.
        """
        if isinstance(outcome, ErrorReply) and not (
            operation.round or (outcome.concerns_one_key and operation.has_many_keys)
        ):
            outcome = failure(outcome, operation.name, operation.key)
        if not isinstance(outcome, DynamoError):
            self.answered_after_s = time.monotonic() - self._created_at
        operation.is_awaited = False  # after a timeout, its batch may still be in progress
        self._outcomes[operation.request.id] = outcome
        if len(self._outcomes) == len(self.operations):
            self._complete()

    def _complete(self) -> None:
        outcomes = [self._outcomes[operation.request.id] for operation in self.operations]
        # Break the reference cycle. With many callers, the garbage collector would otherwise
        # take half of the client's CPU time.
        for operation in self.operations:
            del operation.call
        try:
            self._set_future(outcomes)
        except (KeyboardInterrupt, GreenletExit):
            raise
        except SystemExit:  # a callback's sys.exit() must not end the client's thread
            pass
        except BaseException:  # a future catches only `Exception`, so not asyncio's CancelledError
            log.exception("a callback of a future has failed")
        self._client = None

    def _set_future(self, outcomes: Sequence[Outcome]) -> None:
        try:
            result = self._finish(outcomes)
        except Exception as error:
            self.future.set_exception(error)
        else:
            self.future.set_result(result)
