"""The base class and shared helpers of the requests that a coordinator has in progress."""

from collections.abc import Callable, Collection, Iterable, Mapping
from typing import TypeGuard

import msgspec

from dynamo.protocol.component import NodeContext
from dynamo.protocol.messages import (
    Envelope,
    ErrorReason,
    ErrorReply,
    Message,
    Progress,
    Put,
    Reply,
)
from dynamo.protocol.replica.replica import Replica
from dynamo.protocol.settings import MAX_REQUEST_S
from dynamo.values.wording import listed


class RequestContext:
    """The client's request, its deadline, and the parts of the node that are needed to serve it.

    `id` is used for all messages to peers on behalf of this request, so their replies are told
    apart by sender. It is unique across restarts of this node.
    """

    def __init__(
        self,
        request: Envelope,
        id: int,
        timeout_s: float,
        node: NodeContext,
        replica: Replica,
        may_outlive_reply: Callable[[], bool],
        now: float,
    ) -> None:
        self.request = request
        self.id = id
        self.me = request.receiver
        self.view = node.view
        self.settings = node.settings
        self.members = node.members
        self.wall = node.wall
        self.replica = replica
        self.may_outlive_reply = may_outlive_reply
        self.began_at = now
        self._timeout_s = timeout_s
        self.deadline = now + timeout_s

    def prolong(self, now: float) -> Envelope:
        """Restart the timeout, and return a `Progress` notice for the client."""
        renewed = min(now + self._timeout_s, self.began_at + MAX_REQUEST_S)
        self.deadline = max(self.deadline, renewed)
        return self.answer(Progress(0))

    def ask(self, node: str, message: Message) -> Envelope:
        return Envelope(self.me, node, message)

    def answer(self, reply: Reply) -> Envelope:
        """Return an envelope that carries `reply` to the client, under the client's request id."""
        id = self.request.message.id
        return self.request.reply(msgspec.structs.replace(reply, id=id))

    def next_wake(self, now: float) -> float:
        return min(now + self.settings.resend_s, self.deadline)

    def cannot_reach(self, missing: int, silent: Iterable[str], now: float) -> bool:
        """Return whether too few of the `silent` nodes remain to supply `missing` more replies.

        Nodes that have been down for `suspect_s` are ruled out. The request should then fail
        early, because another coordinator may be able to reach them.
        """
        if missing <= 0:
            return False
        return sum(not self.members.is_long_down(member, now) for member in silent) < missing

    def quorum_failed(
        self,
        needed: int,
        answered: tuple[str, ...],
        missing: Iterable[str],
        now: float,
        refusals: Mapping[str, str],
        note: str = "",
    ) -> Envelope:
        """Return the error reply for a quorum that was not reached.

        `refusals` maps each node that refused to its reason. The other `missing` nodes are
        reported as silent.
        """
        silent = tuple([node for node in missing if node not in refusals])
        detail = "; ".join(filter(None, dict.fromkeys([note, *refusals.values()])))
        after_s = now - self.began_at
        return self.answer(
            ErrorReply(0, ErrorReason.QUORUM, detail, needed, answered, silent, after_s)
        )


class PendingRequest:
    """A client's request in progress. `start` and the `on_` methods return envelopes to send."""

    successor: "PendingRequest | None" = None
    """The request that takes over from this one, such as the write after a condition's check."""

    def __init__(self, ctx: RequestContext) -> None:
        self._ctx = ctx
        self._view = ctx.view
        self._replica = ctx.replica
        self.wake_at: float | None = ctx.deadline
        """When to call `on_wake`; None once the request has ended."""
        put = ctx.request.message
        items = put.items if isinstance(put, Put) else ()
        self._put_bytes = sum([len(item.value or b"") for item in items])

    @property
    def id(self) -> int:
        return self._ctx.id

    @property
    def request(self) -> Envelope:
        return self._ctx.request

    @property
    def held_bytes(self) -> int:
        """Size of the values that the request keeps in memory."""
        return self._put_bytes

    @property
    def is_outdated(self) -> bool:
        """Whether the request must restart because the number of replicas, and so R, changed."""
        return False

    def remaining_request(self, now: float) -> Envelope:
        """Return the client's request with its timeout reduced to the remaining time."""
        request = self._ctx.request
        timeout_s = max(self._ctx.deadline - now, 1e-3)
        message = msgspec.structs.replace(request.message, timeout_s=timeout_s)
        return msgspec.structs.replace(request, message=message)

    def start(self, now: float) -> Iterable[Envelope]:
        raise NotImplementedError

    def on_reply(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        raise NotImplementedError

    def on_wake(self, now: float) -> Iterable[Envelope]:
        """Handle the `wake_at` timer by resending requests, failing, or cleaning up."""
        raise NotImplementedError

    def on_lost(self, member: str, now: float) -> Iterable[Envelope]:
        """Handle the news that `member` will not answer.

        By default this does nothing, and `on_wake` resends the request later.
        """
        return []

    def on_progress(self, now: float) -> Iterable[Envelope]:
        """Extend the deadline, because a request to a peer is advancing over a slow link."""
        return [self._ctx.prolong(now)]

    def on_ring_change(self, now: float) -> Iterable[Envelope]:
        """Adapt to a new ring state, in which the key may have different owners."""
        raise NotImplementedError

    def give_back(self) -> ErrorReply:
        """Return the `OVERDUE` reply, which tells the client to ask another node.

        The request must not start a write after this call, because that write could take effect
        after later ones.
        """
        return ErrorReply(0, ErrorReason.OVERDUE, disk_is_slow(self._ctx.me))

    def _end(self, last: Envelope) -> list[Envelope]:
        """End the request with this envelope."""
        self.wake_at = None
        return [last]


def corrupt_on(nodes: Collection[str]) -> dict[str, str]:
    """Return a refusal reason for each of `nodes`, saying that its copy is corrupt."""
    return {node: f"corrupt on {listed(sorted(nodes))}, see `dynamo explain`" for node in nodes}


def disk_is_slow(node: str) -> str:
    return f"the disk of {node} is slow"


def is_overdue(message: Message) -> TypeGuard[ErrorReply]:
    return isinstance(message, ErrorReply) and message.reason is ErrorReason.OVERDUE


def is_corrupt(message: Message) -> TypeGuard[ErrorReply]:
    return isinstance(message, ErrorReply) and message.reason is ErrorReason.CORRUPT


def is_read_only(message: Message) -> TypeGuard[ErrorReply]:
    return isinstance(message, ErrorReply) and message.reason is ErrorReason.READ_ONLY
