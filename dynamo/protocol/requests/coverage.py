"""The base class of listings and scans, which collects pages from enough owners."""

from collections.abc import Iterable

from dynamo.protocol.messages import (
    Envelope,
    ListCopies,
    ListCopiesReply,
    ListKeys,
    OutlineCopies,
    OutlineCopiesReply,
)
from dynamo.protocol.replica.pages import Pages
from dynamo.protocol.requests.pending import PendingRequest, RequestContext, is_corrupt

Answer = ListCopiesReply | OutlineCopiesReply


class PendingPage(PendingRequest):
    """A request that asks `_members` until r owners of each of `_partitions` have answered.

    With r + w > n, any r owners of a partition together know all its acknowledged writes. A
    node lists the partitions that it owns according to its own ring state, so an old page
    silently omits partitions that the node has gained since. Therefore only pages from the
    current or the previous ring epoch are accepted.
    """

    def __init__(self, ctx: RequestContext, local: Pages, n: int, r: int) -> None:
        super().__init__(ctx)
        request: ListKeys = ctx.request.message  # type: ignore[assignment]
        self._list = request
        self._local = local
        self._question: ListCopies | OutlineCopies = ListCopies(
            ctx.id,
            request.prefix,
            request.after,
            request.limit,
            request.delimiter,
            request.summary,
            request.partition,
        )
        self._n = n
        self._r = r
        self._replicas = ctx.view.ring.replicas
        self._pages: dict[str, Answer] = {}
        """Each member's latest answer in this round. Bootstrapping members are asked again."""
        self._damaged: set[str] = set()
        """The members that can't answer, because the page would cross a corrupt block."""

    @property
    def is_outdated(self) -> bool:
        return self._replicas != self._view.ring.replicas

    @property
    def _partitions(self) -> Iterable[int]:
        return range(self._view.partitions)

    @property
    def _members(self) -> Iterable[str]:
        return self._view.ring.members

    def start(self, now: float) -> Iterable[Envelope]:
        return self._continue(now)

    def on_reply(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        page = envelope.message
        if is_corrupt(page):
            self._damaged.add(envelope.sender)
        is_first_round = isinstance(self._question, ListCopies)
        is_answer = isinstance(page, ListCopiesReply) == is_first_round
        if isinstance(page, Answer) and is_answer and self._is_recent(page):
            self._pages[envelope.sender] = page
            if self._covered:
                return self._end_round(now)
        return []

    def on_ring_change(self, now: float) -> Iterable[Envelope]:
        self._pages = {node: page for node, page in self._pages.items() if self._is_recent(page)}
        return self._continue(now)

    def on_wake(self, now: float) -> Iterable[Envelope]:
        if now < self._ctx.deadline:
            filling = any(page.filling for page in self._pages.values())
            if filling or not self._ctx.cannot_reach(1, self._silent, now):
                return self._continue(now)
        return self._end(self._failure(now))

    def _failure(self, now: float) -> Envelope:
        """Return a quorum error that describes the partition with the fewest answers."""
        ring = self._view.ring
        pages = self._pages
        covering = {p: self._covering(p) for p in self._partitions}
        worst = min(covering, key=lambda partition: len(covering[partition]))
        missing = [o for o in ring.partition_owners(worst, self._n) if o not in covering[worst]]
        refusals = {owner: pages[owner].obstacle for owner in missing if owner in pages}
        for owner in sorted(self._damaged.intersection(missing)):
            refusals[owner] = f"the database of {owner} is damaged, see docs/operating/disks.md"
        short = sum(len(owners) < self._r for owners in covering.values())
        note = f"{short} of {len(covering)} partitions have too few replicas"
        if len(covering) == 1:
            note = f"partition {worst} has too few replicas"
        return self._ctx.quorum_failed(self._r, covering[worst], missing, now, refusals, note)

    def _is_recent(self, page: Answer) -> bool:
        return page.epoch >= self._view.ring.epoch - 1

    @property
    def _silent(self) -> tuple[str, ...]:
        return tuple(node for node in self._members if node not in self._pages)

    @property
    def _covered(self) -> bool:
        if len(self._pages) < self._r:
            return False
        partitions = self._partitions
        if not any(page.filling for page in self._pages.values()):
            # All pages are complete, so checking one partition per preference list is enough.
            owners_of = self._view.ring.partition_owners
            partitions = {
                owners_of(partition, self._n): partition for partition in partitions
            }.values()
        return all(len(self._covering(partition)) >= self._r for partition in partitions)

    def _covering(self, partition: int) -> tuple[str, ...]:
        """Return the owners of `partition` that have sent a complete page for it."""
        owners = self._view.ring.partition_owners(partition, self._n)
        return tuple([owner for owner in owners if self._covers(owner, partition)])

    def _covers(self, owner: str, partition: int) -> bool:
        page = self._pages.get(owner)
        return page is not None and partition not in page.filling

    def _continue(self, now: float) -> list[Envelope]:
        """Make the local page if it is missing or incomplete, and ask the other members."""
        me = self._ctx.me
        own = self._pages.get(me)
        if own is None or own.filling:
            own = self._own_page()
        if own is None:
            self._damaged.add(me)
        else:
            self._pages[me] = own
        return self._end_round(now) if self._covered else self._ask_silent(now)

    def _ask_silent(self, now: float) -> list[Envelope]:
        self.wake_at = self._ctx.next_wake(now)
        me = self._ctx.me
        silent = [node for node in self._silent if node != me]
        filling = [node for node, page in self._pages.items() if page.filling and node != me]
        return [self._ctx.ask(node, self._question) for node in (*silent, *filling)]

    def _own_page(self) -> Answer | None:
        return self._local.answer(self._question)

    def _end_round(self, now: float) -> list[Envelope]:
        """Answer the client, or begin another round."""
        raise NotImplementedError
