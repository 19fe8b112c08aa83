"""The client's side of a listing: it asks for one page after the other."""

from collections.abc import Callable, Iterator
from itertools import repeat

from dynamo.arguments import check_replicas, check_string
from dynamo.options import PAGE_KEYS, Listing, ReadOptions
from dynamo.protocol.messages import PAGE_LIMIT, ListKeys, ListKeysReply

GROWTH = 8
"""The factor by which each page of a listing is longer than the last, up to `PAGE_KEYS`."""


def entries(
    ask: Callable[[ListKeys], ListKeysReply], listing: Listing, options: ReadOptions
) -> Iterator[tuple[str, bytes]]:
    """Yield a listing's (name, summary) pairs, fetching pages as needed.

    `ask` assigns an id to a request, sends it, and returns the reply.
    """
    prefix = check_string("prefix", listing.prefix)
    after = listing.after
    delimiter = listing.delimiter
    n = check_replicas("n", options.n)
    r = check_replicas("r", options.r)
    limit = min(listing.expected, PAGE_LIMIT)
    while True:
        page = ask(ListKeys(0, prefix, after, limit, n, r, 0.0, delimiter, listing.summary))
        unsure = set(page.unsure)
        for entry in zip(page.keys, page.summaries or repeat(b"")):
            # An "unsure" group may be empty, so check that it contains a key.
            if entry[0] not in unsure or any(entries(ask, Listing(entry[0], expected=1), options)):
                yield entry
        if not page.after:
            return
        after = page.after
        limit = min(limit * GROWTH, PAGE_KEYS)
