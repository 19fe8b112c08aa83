"""One page of a listing of keys, merged from the pages of the members.

Members leave out their tombstones, so a key that one of them lists may have been deleted on the
others. A key is *settled* if r of its owners list the same versions, as they nearly always do. The
other keys are *disputed*: a second round reads their versions from r owners, tombstones included.
A key that nobody lists has no value on r owners.
"""

from collections.abc import Iterable, Iterator
from functools import cache

from dynamo.protocol.messages import (
    Envelope,
    ListCopiesReply,
    ListedCopy,
    ListKeysReply,
    OutlineCopies,
    OutlineCopiesReply,
)
from dynamo.protocol.replica.pages import Pages
from dynamo.protocol.requests.coverage import PendingPage
from dynamo.protocol.requests.pending import RequestContext
from dynamo.values.groups import end_of, group_of
from dynamo.values.versions import is_deleted, reconcile


class PendingListing(PendingPage):
    """A request for one page of keys, merged from all partitions."""

    def __init__(self, ctx: RequestContext, local: Pages, n: int, r: int) -> None:
        super().__init__(ctx, local, n, r)
        self._found: dict[str, bytes] = {}
        """The summary of each key or group in the page, in order. Some may yet prove deleted."""
        self._unsure: list[str] = []
        self._after = ""

    def _end_round(self, now: float) -> list[Envelope]:
        if isinstance(self._question, OutlineCopies):
            self._drop_deleted(self._question.keys)
        elif disputed := self._merge():
            self._question = OutlineCopies(self._ctx.id, disputed)
            self._pages = {}
            return self._continue(now)
        summaries = tuple(self._found.values()) if self._list.summary else ()
        page = ListKeysReply(0, tuple(self._found), self._after, summaries, tuple(self._unsure))
        return self._end(self._ctx.answer(page))

    def _merge(self) -> tuple[str, ...]:
        """Merge the members' pages, and return the keys on which they disagree.

        The merge stops at the first key at which any page was cut off. Members list only the
        first key of a group, so a group is reported as unsure unless that key is settled and live.
        """
        pages = {n: page for n, page in self._pages.items() if isinstance(page, ListCopiesReply)}
        end = min((page.end for page in pages.values() if page.end), default="")
        prefix = self._list.prefix
        delimiter = self._list.delimiter
        wall = self._ctx.wall()
        summaries = self._found
        disputed = []
        for copy, is_settled in self._copies(pages):
            key = copy.key
            is_live = not 0 < copy.expires_at <= wall
            if end and key > end:
                break
            if group := delimiter and group_of(key, prefix, delimiter):
                if group not in summaries and not (is_settled and is_live):
                    self._unsure.append(group)
                summaries[group] = b""
            elif not is_settled:
                summaries[key] = b""
                disputed.append(key)
            elif is_live:
                summaries[key] = copy.summary
        group = group_of(end, prefix, delimiter)
        self._after = max(end, end_of(group)) if group in summaries else end
        return tuple(disputed)

    def _copies(self, pages: dict[str, ListCopiesReply]) -> Iterator[tuple[ListedCopy, bool]]:
        """Return each listed key's copy in order, with a flag for whether r owners agree on it."""
        first, *others = (page.copies for page in pages.values())
        if all(other == first for other in others):
            return ((copy, True) for copy in first)
        listed: dict[str, dict[str, ListedCopy]] = {}
        for node, page in pages.items():
            for copy in page.copies:
                listed.setdefault(copy.key, {})[node] = copy
        covering = cache(self._covering)

        def judged(key: str) -> tuple[ListedCopy, bool]:
            copies = listed[key]
            copy, *rest = copies.values()
            owners = sum([owner in copies for owner in covering(self._view.partition_of(key))])
            return copy, owners >= self._r and rest.count(copy) == len(rest)

        return map(judged, sorted(listed))

    def _drop_deleted(self, disputed: Iterable[str]) -> None:
        pages = [
            page.outlines for page in self._pages.values() if isinstance(page, OutlineCopiesReply)
        ]
        wall = self._ctx.wall()
        for key in disputed:
            if is_deleted(reconcile(page[key] for page in pages if key in page), wall):
                del self._found[key]
