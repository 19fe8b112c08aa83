"""One page of a listing of keys, merged from the listings of the members."""

from collections.abc import Iterable

from dynamo.protocol.messages import (
    CopySummary,
    Envelope,
    ListCopies,
    ListCopiesReply,
    ListKeys,
    ListKeysReply,
)
from dynamo.protocol.requests.pending import PendingRequest, RequestContext
from dynamo.values.versions import Siblings, is_deleted, reconcile


class PendingListing(PendingRequest):
    """One page of keys. All members are asked, until r owners of each partition have answered.

    With r + w > n, r owners of a partition know every acknowledged write in it. A node lists the
    partitions that it has by its own ring state. If it becomes an owner later, its old page lacks
    that partition without saying so. So only pages of the current ring epoch or the one before
    count.
    """

    def __init__(self, ctx: RequestContext, n: int, r: int) -> None:
        super().__init__(ctx)
        self._list: ListKeys = ctx.request.message  # type: ignore[assignment]
        self._n = n
        self._r = r
        self._replicas = ctx.view.ring.replicas
        self._pages: dict[str, ListCopiesReply] = {}
        """The last page of each member. Members that are bootstrapping partitions are asked
        again."""

    @property
    def is_outdated(self) -> bool:
        return self._replicas != self._view.ring.replicas

    def start(self, now: float) -> Iterable[Envelope]:
        return self._continue(now)

    def on_reply(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        if isinstance(envelope.message, ListCopiesReply) and self._counts(envelope.message):
            self._pages[envelope.sender] = envelope.message
            if self._covered:
                return self._finish()
        return []

    def on_ring_change(self, now: float) -> Iterable[Envelope]:
        self._pages = {node: page for node, page in self._pages.items() if self._counts(page)}
        return self._continue(now)

    def on_wake(self, now: float) -> Iterable[Envelope]:
        if now < self._ctx.deadline:
            filling = any(page.filling for page in self._pages.values())
            if filling or not self._ctx.cannot_reach(1, self._silent, now):
                return self._continue(now)
        return self._end(self._failure(now))

    def _failure(self, now: float) -> Envelope:
        """The error, with the replicas of the partition that has the fewest."""
        ring, pages = self._view.ring, self._pages
        covering = {p: self._covering(p) for p in range(len(ring.owners))}
        worst = min(covering, key=lambda partition: len(covering[partition]))
        missing = [o for o in ring.partition_owners(worst, self._n) if o not in covering[worst]]
        refusals = {owner: pages[owner].obstacle for owner in missing if owner in pages}
        short = sum(len(owners) < self._r for owners in covering.values())
        note = f"{short} of {len(covering)} partitions have too few replicas"
        return self._ctx.quorum_failed(self._r, covering[worst], missing, now, refusals, note)

    def _counts(self, page: ListCopiesReply) -> bool:
        return page.epoch >= self._view.ring.epoch - 1

    @property
    def _silent(self) -> tuple[str, ...]:
        return tuple(node for node in self._view.ring.members if node not in self._pages)

    @property
    def _covered(self) -> bool:
        partitions = range(self._view.partitions)
        return all(len(self._covering(partition)) >= self._r for partition in partitions)

    def _covering(self, partition: int) -> tuple[str, ...]:
        """The owners of a partition whose pages include it."""
        owners = self._view.ring.partition_owners(partition, self._n)
        return tuple([owner for owner in owners if self._covers(owner, partition)])

    def _covers(self, owner: str, partition: int) -> bool:
        page = self._pages.get(owner)
        return page is not None and partition not in page.filling

    def _continue(self, now: float) -> list[Envelope]:
        """Make the local page if it is missing or incomplete, and ask the other members."""
        wanted, me = self._list, self._ctx.me
        own = self._pages.get(me)
        if own is None or own.filling:
            own = self._replica.listing(wanted.prefix, wanted.after, wanted.limit)
        if own is not None:
            self._pages[me] = own
        return self._finish() if self._covered else self._ask_silent(now)

    def _ask_silent(self, now: float) -> list[Envelope]:
        self.wake_at = self._ctx.next_wake(now)
        wanted = self._list
        request = ListCopies(self._ctx.id, wanted.prefix, wanted.after, wanted.limit)
        me = self._ctx.me
        silent = [node for node in self._silent if node != me]
        filling = [node for node, page in self._pages.items() if page.filling and node != me]
        return [self._ctx.ask(node, request) for node in (*silent, *filling)]

    def _finish(self) -> list[Envelope]:
        """Merge the pages, up to the first key at which one of them was cut off."""
        ends = [page.copies[-1].key for page in self._pages.values() if page.more]
        end = min(ends, default="")
        listed: list[CopySummary] = [copy for page in self._pages.values() for copy in page.copies]
        copies: dict[str, list[Siblings]] = {}
        for key, siblings in listed:
            if not end or key <= end:
                copies.setdefault(key, []).append(siblings)
        wall = self._ctx.wall()
        live = (key for key in sorted(copies) if not is_deleted(reconcile(copies[key]), wall))
        return self._end(self._ctx.answer(ListKeysReply(0, tuple(live), end)))
