"""What all pending client requests at their coordinator have in common."""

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
from dynamo.protocol.settings import LONGEST_REQUEST_S
from dynamo.values.wording import listed


class RequestContext:
    """What every pending request needs: the client's request, its deadline, and an id for peers.

    `id` is unique over restarts of this node. Requests to all peers have the same `id`; the sender
    distinguishes the replies.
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
        """A slow link is making progress: begin the timeout again, and tell the client."""
        renewed = min(now + self._timeout_s, self.began_at + LONGEST_REQUEST_S)
        self.deadline = max(self.deadline, renewed)
        return self.answer(Progress(0))

    def ask(self, node: str, message: Message) -> Envelope:
        return Envelope(self.me, node, message)

    def answer(self, reply: Reply) -> Envelope:
        """An envelope with `reply` to the client, with the id of the client's request."""
        id = self.request.message.id
        return self.request.reply(msgspec.structs.replace(reply, id=id))

    def next_wake(self, now: float) -> float:
        return min(now + self.settings.resend_s, self.deadline)

    def cannot_reach(self, missing: int, silent: Iterable[str], now: float) -> bool:
        """True if the `missing` replies can't come, because too many of the `silent` nodes have
        been down for long. Then the request fails early: another coordinator may reach them."""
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
        """The error reply for a quorum that was not reached. `refusals` has the reason of each node
        that has answered, but can't take part; the others that are `missing` were silent."""
        silent = tuple([node for node in missing if node not in refusals])
        detail = "; ".join(filter(None, dict.fromkeys([note, *refusals.values()])))
        after_s = now - self.began_at
        return self.answer(
            ErrorReply(0, ErrorReason.QUORUM, detail, needed, answered, silent, after_s)
        )


class PendingRequest:
    """A client's request at its coordinator. Each method returns envelopes to send."""

    successor: "PendingRequest | None" = None
    """The request that continues this one."""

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
        """True if the request must begin again, because its read quorum is that of another number
        of replicas."""
        return False

    def remaining_request(self, now: float) -> Envelope:
        """The client's request, with the time that is left."""
        request = self._ctx.request
        timeout_s = max(self._ctx.deadline - now, 1e-3)
        message = msgspec.structs.replace(request.message, timeout_s=timeout_s)
        return msgspec.structs.replace(request, message=message)

    def start(self, now: float) -> Iterable[Envelope]:
        raise NotImplementedError

    def on_reply(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        raise NotImplementedError

    def on_wake(self, now: float) -> Iterable[Envelope]:
        """Repeat requests to replicas, fail, or clean up."""
        raise NotImplementedError

    def on_lost(self, member: str, now: float) -> Iterable[Envelope]:
        """`member` will not answer the last request; it is marked as down. By default `on_wake`
        repeats the request."""
        return []

    def on_progress(self, now: float) -> Iterable[Envelope]:
        """A request to another node is on a slow link."""
        return [self._ctx.prolong(now)]

    def on_ring_change(self, now: float) -> Iterable[Envelope]:
        """The ring state has changed: the key may have other owners now."""
        raise NotImplementedError

    def give_back(self) -> ErrorReply:
        """The node's commit is overdue, and the client will ask another node. From now on the
        request must not begin a write: that could come after later ones."""
        return ErrorReply(0, ErrorReason.OVERDUE, disk_is_slow(self._ctx.me))

    def _end(self, last: Envelope) -> list[Envelope]:
        """End the request with this envelope."""
        self.wake_at = None
        return [last]


def corrupt_on(nodes: Collection[str]) -> dict[str, str]:
    """The refusals of nodes whose copy is corrupt."""
    return {node: f"corrupt on {listed(sorted(nodes))}, see `dynamo explain`" for node in nodes}


def disk_is_slow(node: str) -> str:
    return f"the disk of {node} is slow"


def is_overdue(message: Message) -> TypeGuard[ErrorReply]:
    return isinstance(message, ErrorReply) and message.reason is ErrorReason.OVERDUE


def is_corrupt(message: Message) -> TypeGuard[ErrorReply]:
    return isinstance(message, ErrorReply) and message.reason is ErrorReason.CORRUPT


def is_read_only(message: Message) -> TypeGuard[ErrorReply]:
    return isinstance(message, ErrorReply) and message.reason is ErrorReason.READ_ONLY
