"""A call that a thread waits for. It has one or more operations, each with one request."""

import math
import random
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Generic, NamedTuple, TypeVar

import msgspec

from dynamo.errors import DynamoError, OutcomeUnknown, Overtaken
from dynamo.interrupts import RemoteResult
from dynamo.net import wire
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
from dynamo.protocol.settings import LONGEST_REQUEST_S


class PartlyWritten(NamedTuple):
    """The outcome of a put of which some keys have failed. `reply` is that of the others."""

    reply: PutReply
    failed: Mapping[str, DynamoError]


Outcome = Message | DynamoError | PartlyWritten
"""The result of one operation."""

Result = TypeVar("Result")

RACING_BYTES = 64 << 10
"""A larger request is never sent to two nodes at once: its size may be what makes it slow."""


class Operation:
    """One request in progress. It ends at the latest when the process has run for `timeout_s`:
    since its begin if it `is_strict`, else since its last `Progress`."""

    __slots__ = (
        "again_at",
        "asked",
        "began_at",
        "call",
        "deadline",
        "ends_by",
        "failed",
        "is_moving",
        "is_strict",
        "keeps_time",
        "key",
        "may_return",
        "name",
        "overtaken",
        "refusal",
        "request",
        "sent_as",
        "sent_at",
        "timeout_s",
        "traffic",
        "tried",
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
        """True once it has been on a slow link, or has waited as bulk work."""
        self.deadline = math.inf
        """The time runs from when the router takes it: a pause before that does not count."""
        now = time.monotonic()
        self.ends_by = now + LONGEST_REQUEST_S
        self.began_at = began_at or now
        """For a put, the monotonic clock just before it got its time."""
        self.keeps_time = keeps_time
        """True for a put that must get no later time, also not that of a batch."""
        self.sent_at = 0.0
        """When the request was first sent; 0.0 while no node can have it."""
        self.tried: set[str] = set()
        """Nodes that did not answer, gave it back, or did not reach a quorum."""
        self.asked: dict[str, float] = {}
        """The nodes whose replies it waits for, at most two, and since when."""
        self.may_return = False
        """True if there is a further node to ask."""
        self.refusal: ErrorReply | None = None
        """The last reply of a node that was overloaded or overdue."""
        self.was_delayed = False
        """True if later puts of its client may have passed it, because a node was too slow."""
        self.failed: ErrorReply | None = None
        """The best of the quorum errors so far; see `dynamo.net.client.router`."""
        self.sent_as = request.id
        """The id of the request that carries it: its own, or that of its batch."""
        self.overtaken: tuple[OvertakenPut, PutReply] | None = None
        """The rounds of a put that was overtaken, and the reply to the first."""
        self.again_at = 0.0
        """When all nodes may be tried again."""
        self.weight = wire.estimated_bytes(Envelope("", "", request))
        self.call: Call[Any]

    @property
    def is_large(self) -> bool:
        """True if it would gain little from travelling with others."""
        return self.has_many_keys

    @property
    def has_many_keys(self) -> bool:
        request = self.request
        if isinstance(request, Put):
            return len(request.items) > 1
        return isinstance(request, Get) and len(request.keys) > 1

    @property
    def round(self) -> Round | None:
        """Set for one try of a compare-and-set, or of its read: see `dynamo.net.client.rounds`."""
        return self.request.round if isinstance(self.request, KeyRequest) else None

    @property
    def may_race(self) -> bool:
        """True if a second node may get the request while the first still has it. The slower one
        may carry it out at any later time, which only reads and blind puts don't mind: a put with
        a context is recognised for a limited number of later writes, and two coordinators could
        both find that a condition holds."""
        request = self.request
        if len(self.asked) != 1 or self.is_moving or self.overtaken or self.weight > RACING_BYTES:
            return False
        if not isinstance(request, Put):
            return not self.round  # a ballot is for one proposer
        return not request.condition and all(item.context is None for item in request.items)

    def envelope(self, sender: str, node: str, request: ClientRequest) -> Envelope:
        """`request`, with the marks of this operation. If `Progress` does not renew its timeout,
        bulk work may wait for half of it."""
        may_wait_s = 0.0
        if self.traffic is Traffic.BULK and not isinstance(request, GetRing):
            is_fixed = self.is_strict or self.failed
            may_wait_s = (request.timeout_s if is_fixed else LONGEST_REQUEST_S) / 2
        is_application = self.traffic is Traffic.APPLICATION
        return Envelope(sender, node, request, self.may_return, is_application, may_wait_s)

    def leave_race(self, node: str, last: Message | None) -> None:
        """`node` has not decided the request, and the other node still may. `last` is its reply."""
        self.asked.pop(node, None)
        if not _has_written_nothing(self.request, last):
            self.request = repeated(self.request)

    def on_declined(self, refusal: ErrorReply) -> None:
        """The only node that had the request is overloaded, or has given it back."""
        self.refusal = refusal
        self.was_delayed = True
        self.request = with_dots(self.request, refusal)
        if refusal.is_unwritten and isinstance(self.request, Put) and self.request.first_try:
            self.sent_at = 0.0

    def renumber(self, id: int) -> None:
        """Take another id, so that no late reply to an earlier request counts."""
        self.request = msgspec.structs.replace(self.request, id=id)
        self.sent_as = id

    def on_progress(self, now: float) -> None:
        self.is_moving = True
        self.renew(now)

    def renew(self, now: float) -> None:
        """Begin the timeout again, unless a node has found that a quorum is missing."""
        if not self.is_strict and not self.failed:
            renewed = min(now + self.timeout_s, self.ends_by)
            self.deadline = max(self.deadline, renewed)

    def next_round(self, reply: PutReply, id: int) -> bool:
        """Take a reply to an overtaken put. True if there is another request, which has `id`."""
        put: Put = self.request  # type: ignore[assignment]
        age_s = time.monotonic() - self.began_at
        if self.was_delayed and any(one.age_s <= age_s for one in reply.overtakers):
            put = repeated(put)  # a later time would put it after writes that have followed it
        if self.overtaken is None:
            self.overtaken = OvertakenPut(self.began_at, random.random, self.keeps_time), reply
        rounds, _ = self.overtaken
        rounds.sent_at = self.sent_at
        following = rounds.next_round(put, reply, time.monotonic(), time.time())
        if following is not None:
            self.request = msgspec.structs.replace(following, id=id)
            self.sent_at = 0.0
            self.failed = None
        return following is not None

    def outcome_after(self, last: Outcome) -> Outcome:
        """The outcome of the whole operation, given that of its last request."""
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


def _has_written_nothing(request: ClientRequest, reply: Message | None) -> bool:
    if isinstance(request, Put) and isinstance(reply, PutReply):
        return set(request.keys) <= set(reply.rejected)
    return isinstance(reply, ErrorReply) and reply.is_unwritten


class Call(Generic[Result]):
    """The operations of one call.

    `finish` receives their outcomes, replies or errors, in the order of the operations. `future`
    has its result, or the error that it raises. The thread of a call that `is_async` does not wait
    for it, and may make any number of further ones. The call keeps its `client` alive until it is
    complete.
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

    def settle(self, operation: Operation, outcome: Outcome) -> None:
        """Record the outcome of one operation; the last one completes the future.

        An error reply becomes an exception, unless other keys of the batch may succeed alone, or
        it ends a round, whose caller decides.
        """
        if isinstance(outcome, ErrorReply) and not (
            operation.round or (outcome.concerns_one_key and operation.has_many_keys)
        ):
            outcome = failure(outcome, operation.name, operation.key)
        if not isinstance(outcome, DynamoError):
            self.answered_after_s = time.monotonic() - self._created_at
        self._outcomes[operation.request.id] = outcome
        if len(self._outcomes) == len(self.operations):
            self._complete()

    def _complete(self) -> None:
        outcomes = [self._outcomes[operation.request.id] for operation in self.operations]
        # This ends a reference cycle. With many callers the garbage collector would otherwise take
        # half of the client's processor time.
        for operation in self.operations:
            del operation.call
        with suppress(SystemExit):  # raised by a callback, it would end the client's thread
            try:
                result = self._finish(outcomes)
            except Exception as error:
                self.future.set_exception(error)
            else:
                self.future.set_result(result)
        self._client = None
