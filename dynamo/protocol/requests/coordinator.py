"""Validates and starts clients' requests, and dispatches replies and timeouts to them.

A node that owns the key coordinates the request itself. Any other node forwards the request
to an owner and relays the reply, so a client can ask any node.
"""

import heapq
import math
from collections.abc import Callable, Iterable, Sequence

import msgspec

from dynamo.errors import CorruptData
from dynamo.protocol.component import NodeContext, Requester
from dynamo.protocol.messages import (
    PAGE_LIMIT,
    Envelope,
    ErrorReason,
    ErrorReply,
    Get,
    GetRing,
    GetRingReply,
    KeyRequest,
    ListKeys,
    Put,
    Round,
)
from dynamo.protocol.paxos.caller import BALLOTS_PER_S
from dynamo.protocol.paxos.proposer import Proposer
from dynamo.protocol.replica.pages import Pages
from dynamo.protocol.replica.replica import Replica
from dynamo.protocol.requests.conditional_put import HANDOVER_S, PendingConditionalPut, needs_read
from dynamo.protocol.requests.forward import PendingForward
from dynamo.protocol.requests.get import PendingGet, direct_read_reply
from dynamo.protocol.requests.listing import PendingListing
from dynamo.protocol.requests.pending import PendingRequest, RequestContext, disk_is_slow
from dynamo.protocol.requests.put import PendingPut
from dynamo.protocol.requests.scan import PendingScan
from dynamo.values.ring import RECORDS

BALLOT_LEAD = 1 << 61
"""How far a Paxos ballot may be ahead of this node's clock.

Without a limit, the next ballot might not fit in a message. The limit moves with the clock
because no caller could ever outbid a ballot at a fixed maximum.
"""


class Coordinator(Requester):
    """The client requests that this node coordinates or forwards."""

    def __init__(
        self,
        node: NodeContext,
        replica: Replica,
        pages: Pages,
        proposer: Proposer,
        read_only: str = "",
    ) -> None:
        super().__init__(node)
        self._node = node
        self._replica = replica
        self._pages = pages
        self._proposer = proposer
        self._read_only = read_only
        self._pending: dict[int, PendingRequest] = {}
        self.ended: list[PendingRequest] = []
        """The requests that have ended in the last step. Their replies wait for its commit."""
        self._read_at = -math.inf
        """Conditional puts don't read before this time; see `HANDOVER_S`."""
        self._held: dict[int, int] = {}
        """Each pending request's contribution to `held_bytes`, by request id."""
        self.held_bytes = 0
        self._wakes: list[tuple[float, int]] = []
        self.idle_until = math.inf
        """The earliest wake time of any pending request."""
        self.handlers = {
            Put: self._on_put,
            Get: self._on_get,
            ListKeys: self._on_list,
            GetRing: lambda envelope, now: [self.ring_reply(envelope)],
        }

    @property
    def pending_requests(self) -> int:
        return len(self._pending)

    def next_wake(self) -> float:
        return self.idle_until

    def tick(self, now: float) -> Iterable[Envelope]:
        """Wake the requests that are due."""
        sent: list[Envelope] = []
        while self._wakes and self._wakes[0][0] <= now:
            _, id = heapq.heappop(self._wakes)
            pending = self._pending.get(id)
            if pending is not None and pending.wake_at is not None and pending.wake_at <= now:
                sent += self._track(id, pending, None, pending.on_wake(now))
        self._drop_ended_wakes()
        return sent

    def on_ring_change(self, now: float) -> Iterable[Envelope]:
        """Update or restart the pending requests after the ring state has changed."""
        sent: list[Envelope] = []
        for id, pending in list(self._pending.items()):
            if pending.is_outdated:
                sent += self._begin_again(id, pending, now)
            else:
                sent += self._track(id, pending, pending.wake_at, pending.on_ring_change(now))
        return sent

    def _begin_again(self, id: int, pending: PendingRequest, now: float) -> Iterable[Envelope]:
        """Restart a request under a new id, so that replies to the old id are ignored."""
        pending.wake_at = None
        self._track(id, pending, None, [])
        request = pending.remaining_request(now)
        return self.handlers[type(request.message)](request, now)

    def give_back(self, request: Envelope, now: float) -> Envelope:
        """Return the `OVERDUE` reply for a request that this node has not started."""
        self._hand_over(request, now)
        return request.decline(ErrorReason.OVERDUE, disk_is_slow(self._view.me))

    def give_back_begun(self, now: float) -> list[Envelope]:
        """Return `OVERDUE` replies for the started requests that are marked `may_return`.

        Some of these requests may already have been answered. Call this between steps, when the
        commit is overdue. It writes nothing.
        """
        sent = []
        for pending in (*self.ended, *self._pending.values()):
            request = pending.request
            wake_at = pending.wake_at
            if request.may_return:
                self._hand_over(request, now)
                reply = msgspec.structs.replace(pending.give_back(), id=request.message.id)
                sent.append(request.reply(reply))
                self._track(pending.id, pending, wake_at, [])
        self.ended.clear()
        return sent

    def _hand_over(self, request: Envelope, now: float) -> None:
        """If `request` is a conditional put, delay later ones while another owner retries it."""
        if isinstance(request.message, Put) and request.message.condition:
            self._read_at = now + HANDOVER_S

    def on_repaired(self, key: str) -> None:
        """Reapply the pending puts of `key` after its corrupt local copy has been replaced."""
        for pending in self._pending.values():
            if isinstance(pending, PendingPut):
                pending.restore(key)

    def _on_put(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        put: Put = envelope.message  # type: ignore[assignment]
        if any(item.key.startswith(RECORDS) for item in put.items):
            return envelope.refuse(
                ErrorReason.KEY,
                "keys with this prefix are reserved for the store; choose another key",
            )
        if put.round:
            return self._on_round(envelope, put, put.round, now)
        ring = self._view.ring
        n = ring.capped(put.n)
        w = ring.quorum(self._settings.w, put.n, put.w)
        reads_first = needs_read(put)
        if len(put.items) != 1 and (refusal := self._refuse_puts(put, reads_first)):
            return envelope.refuse(*refusal)

        def conditional(ctx: RequestContext) -> PendingRequest:
            return PendingConditionalPut(ctx, n, ring.quorum(self._settings.r, n), self._read_at)

        coordinate = conditional if reads_first else PendingPut
        return self._coordinate(envelope, ("w", w, n), coordinate, now)

    def _on_get(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        get: Get = envelope.message  # type: ignore[assignment]
        if get.round:
            return self._on_round(envelope, get, get.round, now)
        ring = self._view.ring
        n = ring.capped(get.n)
        r = ring.quorum(self._settings.r, get.n, get.r)
        if get.asked and len(get.keys) == 1:
            return [envelope.reply(direct_read_reply(get, n, r, self._node, self._replica))]
        if len(get.keys) != 1 and (refusal := self._refuse_gets(get.keys)):
            return envelope.refuse(ErrorReason.REQUEST, refusal)
        return self._coordinate(envelope, ("r", r, n), lambda ctx: PendingGet(ctx, n, r), now)

    def _on_round(
        self, envelope: Envelope, request: KeyRequest, round: Round, now: float
    ) -> Iterable[Envelope]:
        """Give a compare-and-set or its read to the proposer, or forward it to an owner."""
        if len(request.keys) != 1 or request.key.startswith(RECORDS):
            return envelope.refuse(ErrorReason.REQUEST, "a compare-and-set takes one plain key")
        highest = BALLOT_LEAD + int(self._wall() * BALLOTS_PER_S)
        if not (1 if isinstance(request, Put) else 0) <= round.ballot <= highest:
            return envelope.refuse(ErrorReason.REQUEST, f"{round.ballot} is not a ballot")
        ctx = self._request_context(envelope, request.timeout_s, now)
        refusal = self._proposer.refusal(request, round)
        if refusal is None:
            return self._proposer.begin(ctx, round, now)
        owners = self._view.ring.preference_list(request.key, self._view.ring.n)
        if detail := self._overload():
            return [envelope.decline(ErrorReason.OVERLOADED, detail)]
        return self._forward(ctx, owners, refusal, now)

    def _refuse_puts(self, put: Put, only_one: bool) -> tuple[ErrorReason, str] | None:
        """Return why a put with zero or several keys is invalid, or None if it is valid.

        `only_one` means that the put must have exactly one key, so it is always refused.
        Keys with different owners mean that the client has a different ring state. The client
        then resends each key separately.
        """
        count = len(put.items)
        if only_one:
            return ErrorReason.REQUEST, f"a put with a condition takes one key, not {count:,}"
        if not count:
            return ErrorReason.REQUEST, "a put must have a key"
        groups = len(self._view.representatives(put.keys, put.n))
        if groups == 1:
            return None
        detail = f"these {count:,} have {groups} different sets of owners"
        return ErrorReason.KEY, f"the keys of a put must have the same owners; {detail}"

    def _refuse_gets(self, keys: Sequence[str]) -> str:
        """Return why `keys` can't be read in a single get, or "" if they can."""
        partitions = len(set(map(self._view.partition_of, keys)))
        if partitions == 1:
            return ""
        detail = f"these {len(keys):,} are of {partitions}"
        return f"the keys of a get must be of one partition; {detail} partitions"

    def _coordinate(
        self,
        envelope: Envelope,
        quorum: tuple[str, int, int],
        coordinate: Callable[[RequestContext], PendingRequest],
        now: float,
    ) -> Iterable[Envelope]:
        """Refuse a put or get, coordinate it, or forward it to a node with a replica.

        `quorum` is the parameter's name ("r" or "w"), its value, and n.
        """
        request: KeyRequest = envelope.message  # type: ignore[assignment]
        name, needed, n = quorum
        owners = self._view.ring.preference_list(request.key, max(n, 0))
        if not 1 <= needed <= len(owners):  # this also refuses n < 1
            return envelope.refuse(ErrorReason.REQUEST, self._impossible_quorum(name, needed, n))
        if detail := self._overload():
            return [envelope.decline(ErrorReason.OVERLOADED, detail)]
        ctx = self._request_context(envelope, request.timeout_s, now)
        if self._read_only and self._cannot_store(request) and ctx.me in owners:
            refusal = ErrorReply(0, ErrorReason.READ_ONLY, self._read_only)
            return self._forward(ctx, owners, refusal, now)
        complete = all(map(self._replica.has_complete, request.keys))
        if ctx.me in owners and complete:
            try:
                return self._begin(ctx, coordinate(ctx), now)
            except CorruptData:  # the local copy is corrupt, and nothing has been written
                return self._forward(ctx, owners, ErrorReply(0, ErrorReason.CORRUPT), now)
        others = tuple(owner for owner in owners if owner != ctx.me)
        obstacle = "" if complete else self._replica.obstacle(request.key)
        if not others or (not complete and envelope.sender in self._view.members):
            return envelope.refuse(ErrorReason.BOOTSTRAPPING, obstacle)
        return self._begin(ctx, PendingForward(ctx, self._up_first(others), obstacle), now)

    def _cannot_store(self, request: KeyRequest) -> bool:
        """Return whether this read-only node must leave `request` to another owner.

        A node whose disk is merely full still accepts deletes and writes of reserved keys.
        """
        if not isinstance(request, Put):
            return False
        values = {item.key for item in request.items if item.value is not None}
        return not self._staging.full or not values <= self._settings.reserved_keys

    def _forward(
        self, ctx: RequestContext, owners: Iterable[str], refusal: ErrorReply, now: float
    ) -> Iterable[Envelope]:
        """Forward a request that this node can't coordinate; fail if another node forwarded it."""
        others = tuple(owner for owner in self._up_first(owners) if owner != ctx.me)
        if not others or ctx.request.sender in self._view.members:
            return [ctx.answer(refusal)]
        return self._begin(ctx, PendingForward(ctx, others), now)

    def _on_list(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        request: ListKeys = envelope.message  # type: ignore[assignment]
        if not 1 <= request.limit <= PAGE_LIMIT:
            detail = f"a page holds 1 to {PAGE_LIMIT} keys, not {request.limit}"
            return envelope.refuse(ErrorReason.REQUEST, detail)
        if not 0 <= (request.partition or 0) < self._view.partitions:
            detail = f"partitions are 0 to {self._view.partitions - 1}, not {request.partition}"
            return envelope.refuse(ErrorReason.REQUEST, detail)
        ring = self._view.ring
        n = ring.capped(request.n)
        r = ring.quorum(self._settings.r, request.n, request.r)
        if not 1 <= r <= min(n, len(ring.members)):
            return envelope.refuse(ErrorReason.REQUEST, self._impossible_quorum("r", r, n))
        ctx = self._request_context(envelope, request.timeout_s, now)
        if ctx.me not in self._view.members:  # a non-member's ring state is no longer updated
            refusal = ErrorReply(0, ErrorReason.BOOTSTRAPPING)
            return self._forward(ctx, self._view.members, refusal, now)
        if request.partition is not None:
            return self._begin(ctx, PendingScan(ctx, self._pages, n, r, request.partition), now)
        return self._begin(ctx, PendingListing(ctx, self._pages, n, r), now)

    def ring_reply(self, envelope: Envelope) -> Envelope:
        ring = self._view.ring
        settings = self._settings
        numbers = (ring.n, ring.quorum(settings.r), ring.quorum(settings.w), settings.timeout_s)
        id = envelope.message.id
        addresses = self._view.addresses
        me = self._view.me
        reply = GetRingReply(
            *(id, ring.owners, ring.epoch, addresses, *numbers, ring.lists, me),
            can_drop=True,
            has_application=self._admission.latency_s > 0,
            zstd=self._view.zstd,
        )
        return envelope.reply(reply)

    def on_reply(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        return self._dispatch(envelope.message.id, lambda pending: pending.on_reply(envelope, now))

    def on_lost(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        lost = envelope.sender
        return self._dispatch(envelope.message.id, lambda pending: pending.on_lost(lost, now))

    def on_progress(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        return self._dispatch(envelope.message.id, lambda pending: pending.on_progress(now))

    def _dispatch(
        self, id: int, handle: Callable[[PendingRequest], Iterable[Envelope]]
    ) -> Iterable[Envelope]:
        """Let a pending request handle an event, unless it has ended."""
        pending = self._pending.get(id)
        if pending is None:
            return []
        wake_at = pending.wake_at
        return self._track(id, pending, wake_at, handle(pending))

    def _up_first(self, owners: Iterable[str]) -> tuple[str, ...]:
        up = self._members.up
        return tuple(sorted(owners, key=lambda owner: owner not in up))

    def _overload(self) -> str:
        """Return why this node is too busy for another request, or "" if it is not."""
        if self.held_bytes >= self._settings.pending_bytes:
            return f"{self._memory_detail()}; use fewer concurrent callers"
        if len(self._pending) >= self._settings.pending_limit:
            detail = f"{len(self._pending):,} requests are in flight on this node, the limit"
            return f"{detail}; use fewer concurrent callers"
        return ""

    def _impossible_quorum(self, name: str, quorum: int, n: int) -> str:
        members = len(self._view.ring.members)
        detail = f"{name}={quorum} of n={n} can't be met by a cluster of {members} nodes"
        return f"{detail}; ask for 1 to {min(n, members)}"

    def _request_context(self, envelope: Envelope, timeout_s: float, now: float) -> RequestContext:
        timeout_s = timeout_s or self._settings.timeout_s
        id = self._next_id()
        return RequestContext(
            envelope, id, timeout_s, self._node, self._replica, self._has_capacity, now
        )

    def _has_capacity(self) -> bool:
        """Return whether answered requests may stay pending to finish replication or repair.

        Half of the coordinator's capacity is kept free for new requests.
        """
        settings = self._settings
        few = len(self._pending) < settings.pending_limit // 2
        return few and self.held_bytes < settings.pending_bytes // 2

    def _memory_detail(self) -> str:
        return f"requests with {self.held_bytes:,} bytes of values are in flight on this node"

    def _begin(
        self, ctx: RequestContext, pending: PendingRequest, now: float
    ) -> Iterable[Envelope]:
        return self._track(ctx.id, pending, None, pending.start(now))

    def _track(
        self, id: int, pending: PendingRequest, known_wake: float | None, sent: Iterable[Envelope]
    ) -> Iterable[Envelope]:
        """Record a request's new size and wake time after it has run, or remove it if it ended.

        `known_wake` is its previous wake time. Returns the request's envelopes `sent`, plus an
        error reply if a get has exceeded the memory limit.
        """
        pending = pending.successor or pending
        added_bytes = pending.held_bytes - self._held.get(id, 0)
        full = self.held_bytes + added_bytes > self._settings.pending_bytes
        if full and added_bytes > 0 and isinstance(pending, PendingGet):
            sent = [
                *sent,
                *pending.give_up(f"{self._memory_detail()}; use fewer concurrent callers"),
            ]
        self._update_held_bytes(id, pending)
        if pending.wake_at is None:
            self._pending.pop(id, None)
            self.ended.append(pending)
            self._drop_ended_wakes()
        else:
            self._pending[id] = pending
            if pending.wake_at != known_wake:
                heapq.heappush(self._wakes, (pending.wake_at, id))
                self.idle_until = self._wakes[0][0]
        return sent

    def _drop_ended_wakes(self) -> None:
        """Discard the leading timers of ended requests, to avoid needless wake-ups.

        Most requests end long before their resend timer fires.
        """
        while self._wakes and self._wakes[0][1] not in self._pending:
            heapq.heappop(self._wakes)
        self.idle_until = self._wakes[0][0] if self._wakes else math.inf

    def _update_held_bytes(self, id: int, pending: PendingRequest) -> None:
        """Update `held_bytes` with the size of a request's values, which is 0 once it has ended."""
        held_bytes = 0 if pending.wake_at is None else pending.held_bytes
        self.held_bytes += held_bytes - self._held.pop(id, 0)
        if held_bytes:
            self._held[id] = held_bytes
