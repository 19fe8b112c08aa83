"""One page of a scan: keys of one partition, with their values.

Only the partition's owners are asked, and they send versions without values. If r owners list
the same version of a key as the coordinator, a get would return the coordinator's value, so
the page includes that value. A key that none of them lists is absent. Any other key is
returned without a value, and the client reads it with a get, which merges the copies and
repairs the replicas.
"""

from collections.abc import Iterable, Sequence
from typing import cast

from dynamo.protocol.messages import Envelope, ListCopies, ListCopiesReply, ListKeysReply
from dynamo.protocol.replica.pages import Pages
from dynamo.protocol.requests.coverage import PendingPage
from dynamo.protocol.requests.pending import RequestContext


class PendingScan(PendingPage):
    """A request for a page of one partition's keys and values. It takes one round trip."""

    def __init__(self, ctx: RequestContext, local: Pages, n: int, r: int, partition: int) -> None:
        super().__init__(ctx, local, n, r)
        self._partition = partition
        self._values: Sequence[bytes] = ()
        """The value of each copy in this node's own page."""

    @property
    def _partitions(self) -> Iterable[int]:
        return (self._partition,)

    @property
    def _members(self) -> Iterable[str]:
        return self._view.ring.partition_owners(self._partition, self._n)

    def _own_page(self) -> ListCopiesReply | None:
        page, values = self._local.with_values(cast(ListCopies, self._question), self._partition)
        if page is not None:
            self._values = values
        return page

    def _end_round(self, now: float) -> list[Envelope]:
        pages = cast(dict[str, ListCopiesReply], self._pages)
        own = pages[self._ctx.me].copies if self._ctx.me in pages else ()
        quorum = [pages[owner] for owner in self._covering(self._partition)]
        end = min((page.end for page in quorum if page.end), default="")
        wall = self._ctx.wall()
        value_by_key = {
            copy.key: value
            for copy, value in zip(own, self._values)
            if not 0 < copy.expires_at <= wall
        }
        for page in quorum:
            if page.copies != own:
                value_by_key.update((copy.key, b"") for copy in set(own) ^ set(page.copies))
        keys = tuple([key for key in sorted(value_by_key) if not end or key <= end])
        values = tuple([value_by_key[key] for key in keys])
        return self._end(self._ctx.answer(ListKeysReply(0, keys, end, values)))
