"""Forwards a request to another coordinator, and relays the reply to the client."""

from collections.abc import Iterable

import msgspec

from dynamo.protocol.messages import (
    Envelope,
    ErrorReason,
    ErrorReply,
    GetReply,
    KeyRequest,
    ListKeys,
    ListKeysReply,
    PutReply,
    RoundReply,
    is_first_try,
    repeated,
    with_dots,
)
from dynamo.protocol.requests.pending import (
    PendingRequest,
    RequestContext,
    is_corrupt,
    is_overdue,
    is_read_only,
)


class PendingForward(PendingRequest):
    """A request that this node forwards because it can't coordinate it.

    This node may lack a usable replica of the key or have a read-only disk. A listing is
    forwarded if this node is no longer a member. The request goes to one owner at a time, so
    that no work is done twice. The next owner is tried only if the current one is down, refuses
    the request, or gives it back.
    """

    def __init__(self, ctx: RequestContext, owners: tuple[str, ...], obstacle: str = "") -> None:
        """Prepare to forward. If this node is a bootstrapping owner, `obstacle` says so."""
        super().__init__(ctx)
        self._owners = owners
        self._busy = ""
        """The node that may be working on the request."""
        self._asked = 0
        self._overdue: set[str] = set()
        """Owners that gave the request back due to a slow disk. Their later replies are stale."""
        self._sent = 0
        """How often the request was sent to an owner that may have begun it."""
        self._refusals = {ctx.me: obstacle} if obstacle else {}
        """Owners whose partition is not complete, each with the reason."""
        self._full: set[str] = set()
        """Owners that refused a Paxos round because their disks are full or read-only."""

    def start(self, now: float) -> Iterable[Envelope]:
        if self._ctx.request.sender in self._view.members:
            # Another member forwarded the request here, so the two ring states differ. Wait for
            # gossip to reconcile them.
            self.wake_at = self._ctx.next_wake(now)
            return []
        return self._ask_next(now)

    def _ask_next(self, now: float) -> list[Envelope]:
        self._busy = self._owners[self._asked % len(self._owners)]
        self._asked += 1
        self._overdue.discard(self._busy)
        return self._ask(now)

    def _ask(self, now: float) -> list[Envelope]:
        self.wake_at = self._ctx.next_wake(now)
        remaining_s = self._ctx.deadline - now
        request: KeyRequest | ListKeys = self._ctx.request.message  # type: ignore[assignment]
        if self._sent:
            request = repeated(request)
        self._sent += 1
        forwarded = msgspec.structs.replace(request, id=self._ctx.id, timeout_s=remaining_s)
        may_return = not self._ctx.members.up.isdisjoint(self._owners[self._asked :])
        return [Envelope(self._ctx.me, self._busy, forwarded, may_return)]

    def give_back(self) -> ErrorReply:
        self.wake_at = None
        return super().give_back()

    def on_reply(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        message = envelope.message
        if not isinstance(message, PutReply | GetReply | RoundReply | ListKeysReply | ErrorReply):
            return []
        if envelope.sender in self._overdue:
            return []
        if is_overdue(message):
            self._overdue.add(envelope.sender)
            request = self._ctx.request
            following = with_dots(request.message, message)
            self._ctx.request = msgspec.structs.replace(request, message=following)
            return self._ask_next(now) if envelope.sender == self._busy else []
        if isinstance(message, ErrorReply | RoundReply) and self._sent > 1:
            # The reply describes only one try, and another try may have been written.
            message = msgspec.structs.replace(message, is_unwritten=False)
        if isinstance(message, PutReply) and message.rejected and self._sent > 1:
            return []  # a later try may write these keys; `on_wake` asks for its reply
        refused = is_read_only(message) or is_corrupt(message)
        if refused and self._asked < len(self._owners):
            return self._ask_next(now)
        if isinstance(message, ErrorReply) and message.reason is ErrorReason.BOOTSTRAPPING:
            return self._on_refusal(envelope.sender, message, now)
        return self._end(self._ctx.answer(message))

    def _on_refusal(self, owner: str, refusal: ErrorReply, now: float) -> Iterable[Envelope]:
        # Only an owner's first refusal proves that nothing was written. A later refusal may be
        # a delayed reply to an earlier try.
        if refusal.is_unwritten and owner not in self._refusals:
            self._sent = 0
        self._refusals[owner] = refusal.detail
        if refusal.is_disk_full:
            self._full.add(owner)
        return self._fail(now) if self._full.issuperset(self._owners) else self.on_lost(owner, now)

    def on_wake(self, now: float) -> Iterable[Envelope]:
        if now < self._ctx.deadline and not self._ctx.cannot_reach(1, self._owners, now):
            waits = self._busy in self._ctx.members.up and self._busy in self._owners
            return self._ask(now) if waits else self._ask_next(now)
        return self._fail(now)

    def _fail(self, now: float) -> list[Envelope]:
        # If some owner has refused, don't report the live owners as silent: they can't reach a
        # quorum either, and their errors are on the way.
        up = self._ctx.members.up if self._refusals else ()
        silent = [owner for owner in self._owners if owner not in up]
        failed = msgspec.structs.replace(
            self._ctx.quorum_failed(1, (), silent, now, self._refusals).message,
            is_unwritten=is_first_try(self._ctx.request.message) and not self._sent,
            is_disk_full=self._full.issuperset(self._owners),
        )
        return self._end(self._ctx.request.reply(failed))

    def on_lost(self, member: str, now: float) -> Iterable[Envelope]:
        # Ask the next owner now. If all were asked, `on_wake` begins again with the first.
        self._busy = ""
        return self._ask_next(now) if self._asked < len(self._owners) else []

    def on_ring_change(self, now: float) -> Iterable[Envelope]:
        request: KeyRequest | ListKeys = self._ctx.request.message  # type: ignore[assignment]
        if isinstance(request, ListKeys):
            owners = self._view.members
        else:
            owners = self._view.ring.preference_list(request.key, len(self._owners))
        self._owners = tuple(owner for owner in owners if owner != self._ctx.me) or self._owners
        return []  # the node that was asked may still answer; else `on_wake` asks the next
