"""Writes the two copies of shuffle blocks, and avoids waiting for a slow node.

A put of two copies needs both holders. So one slow node would stall all map tasks, because each of
them writes to all reducers. If a put takes too long, its blocks are replicated like any other keys
instead, which needs only a majority of the owners.
"""

import time
from collections.abc import Iterable, Iterator, Mapping
from itertools import islice

from dynamo.errors import BatchFailed, DynamoError, QuorumFailed
from dynamo.store import Store
from mapreduce.engine.shuffle.pieces import PIECE_COPIES
from mapreduce.engine.store_outages import is_outage

PATIENCE_S = 5.0
"""How long a put of about 4 MiB waits for both holders."""
SLOW_S = 60.0
"""For how long the tasks of this process don't wait for a holder that was slow."""

_slow_until: dict[str, float] = {}


def count(store: Store, keys: Iterable[str]) -> int | None:
    """Return the `n` for a request about blocks, or None if it is the cluster's number anyway."""
    has_more_owners = any(len(store.locate(key)) > PIECE_COPIES for key in islice(keys, 1))
    return PIECE_COPIES if has_more_owners else None


def overlapping_r(store: Store, key: str) -> int | None:
    """Return how many owners a listing or a get must ask, so that one of them is a holder."""
    return len(store.locate(key)) - PIECE_COPIES + 1 if count(store, [key]) else None


def listed(store: Store, prefix: str) -> Iterator[str]:
    """List the blocks with a prefix, whatever the cluster's read quorum is."""
    return store.list(prefix, r=overlapping_r(store, prefix))


def failures(error: DynamoError, keys: Iterable[str]) -> Mapping[str, DynamoError]:
    """Return the error of each key for which a call with these keys has failed."""
    return error.failed if isinstance(error, BatchFailed) else dict.fromkeys(keys, error)


def silent_nodes(error: DynamoError) -> tuple[str, ...]:
    """Return the replicas of which a coordinator has reported that they don't answer."""
    return error.silent if isinstance(error, QuorumFailed) else ()


def put(store: Store, blocks: Mapping[str, bytes], ttl_s: float) -> None:
    """Store blocks, without waiting for fsync."""
    left = dict(blocks)
    if n := count(store, blocks):
        now = time.monotonic()
        slow = {node for node, until in _slow_until.items() if until > now}
        unhindered = [key for key in blocks if not slow or slow.isdisjoint(store.locate(key)[:n])]
        on_holders = {key: left.pop(key) for key in unhindered}
        left |= _put_on_holders(store, on_holders, ttl_s)
    if left:
        store.multi_put(left, ttl_s=ttl_s, ephemeral=True)


def _put_on_holders(store: Store, blocks: Mapping[str, bytes], ttl_s: float) -> dict[str, bytes]:
    """Store blocks on their holders, and return the blocks for which that took too long."""
    try:
        store.multi_put(blocks, n=PIECE_COPIES, timeout_s=PATIENCE_S, ttl_s=ttl_s, ephemeral=True)
    except DynamoError as error:
        if not is_outage(error):
            raise
        failed = failures(error, blocks)
        for cause in failed.values():
            _slow_until.update(dict.fromkeys(silent_nodes(cause), time.monotonic() + SLOW_S))
        return {key: blocks[key] for key in failed}
    return {}
