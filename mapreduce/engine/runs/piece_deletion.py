"""Removes pieces from a cluster's store, and again from nodes that were down.

All pieces of a subjob or a run are *dropped* by their key prefix, with one call to each node.
If other pieces with that prefix must be kept, pieces are *deleted* key by key, which costs more
than writing them did.

Unlike an ordinary delete, a drop has no timestamp. If a drop arrived late, after a new leader had
run the subjob again, it would remove the new pieces too. So a leader sends a drop only after the
subjob's result is stored or the masters have agreed that the run has ended, and after it has
confirmed its term.

Pieces are ephemeral, so no anti-entropy tells a node what it has missed. Instead the prefix or the
names are stored as *pending*, and the leading master repeats them. Everything here blocks on the
store.
"""

import contextlib
import itertools
import secrets
import zlib
from collections.abc import Iterable, Iterator, Sequence

from dynamo import foreign
from dynamo.errors import DynamoError
from dynamo.own_keys import is_own
from dynamo.store import Dropped, Store, drop_ephemeral
from mapreduce.engine.plan import store_keys
from mapreduce.engine.shuffle.pieces import KEPT_PIECE_TTL_S
from mapreduce.engine.store_outages import is_full

SLICE_KEYS = 1024
"""The number of keys deleted per call, so that other jobs' requests are served in between."""
CONFIRM_S = 1.0
CONFIRM_KEY_S = 0.005
"""The timeout for all replicas to confirm a batch of deletes: a base, plus a time per key."""

NOTHING_LEFT = Dropped(0, is_confirmed=True)
OPEN = b"open"
CLEAN = b"clean"
"""A pending drop is stored as `CLEAN` if its last repetition found no blocks, else as `OPEN`."""


def repeat_pending(store: Store) -> None:
    """Retry the pending deletions and drops. Each kind stops at the first unconfirmed retry."""
    _repeat_deletions(store)
    _repeat_drops(store)


# By prefix ---------------------------------------------------------------------------------------


def drop(store: Store, prefix: str, known_keys: Iterable[str] = ()) -> None:
    """Remove all blocks whose keys begin with `prefix`.

    If the nodes can't drop by prefix, `known_keys` are deleted first and the rest are listed.

    A drop may arrive or be repeated at any later time. So every later leader must already be able
    to see that these pieces are not needed: from the subjob's result, or the decision on the run.
    """
    dropped = drop_ephemeral(store, prefix)
    if dropped is None:
        delete(store, known_keys)
        delete_listed(store, prefix)
    elif dropped != NOTHING_LEFT:
        # Record the drop as pending. A full disk refuses this put, which is ignored. If the drop
        # is unconfirmed, other errors are raised so that the caller tries again.
        try:
            store.put(store_keys.PENDING_DROPS + prefix, OPEN, ttl_s=KEPT_PIECE_TTL_S)
        except DynamoError as error:
            if not (dropped.is_confirmed or is_full(error)):
                raise


def _repeat_drops(store: Store) -> None:
    """Repeat each pending drop, and forget it once it finds no blocks twice in a row.

    Once is not enough, because a late put may be in flight, or a copy may move to a node that
    has just been cleared.
    """
    for pending in _list_own(store, store_keys.PENDING_DROPS):
        prefix = pending.removeprefix(store_keys.PENDING_DROPS)
        dropped = drop_ephemeral(store, prefix)
        assert dropped is not None  # only a store that supports drops has pending drops
        before = store.get(pending).value
        state = CLEAN if dropped == NOTHING_LEFT else OPEN
        if before == state == CLEAN:
            store.delete(pending, durable=False)
        elif before != state:
            with contextlib.suppress(DynamoError):  # if disks are full, the next drop may help
                store.put(pending, state, ttl_s=KEPT_PIECE_TTL_S, durable=False)
        if not dropped.is_confirmed:
            return


# By name -----------------------------------------------------------------------------------------


def in_slices(keys: Iterable[str]) -> Iterator[list[str]]:
    rest = iter(keys)
    return iter(lambda: list(itertools.islice(rest, SLICE_KEYS)), [])


def delete(store: Store, keys: Iterable[str]) -> int:
    """Delete blocks by key, and return how many.

    Each batch is stored as pending until all replicas have confirmed it. Raises `DynamoError`
    without a quorum.
    """
    count = 0
    do_all_answer = True
    for batch in in_slices(keys):
        pending = store_keys.PENDING_DELETIONS + secrets.token_hex(8)
        with contextlib.suppress(DynamoError):  # a full disk refuses puts but accepts deletes
            store.put(pending, zlib.compress("\n".join(batch).encode()), ttl_s=KEPT_PIECE_TTL_S)
        do_all_answer = do_all_answer and _is_deleted_everywhere(store, batch)
        store.multi_delete([pending] if do_all_answer else batch, durable=False)
        count += len(batch)
    return count


def delete_listed(store: Store, prefix: str) -> None:
    """List the blocks with `prefix`, and delete them."""
    if delete(store, store.list(prefix)):
        # A delete removes only the versions that its coordinator knows, and the coordinator may
        # have missed a write. So delete the remaining keys with the context from a read.
        for key in store.list(prefix):
            store.delete(key, context=store.get(key).context, durable=False)
            delete(store, [key])


def _repeat_deletions(store: Store) -> None:
    for pending in _list_own(store, store_keys.PENDING_DELETIONS):
        for value in store.get(pending).values:
            keys = list(filter(store_keys.block_name, zlib.decompress(value).decode().split("\n")))
            # Try one key per preference list first, to detect cheaply that a replica is down.
            probes = list({store.locate(key): key for key in keys}.values())
            if not (_is_deleted_everywhere(store, probes) and _is_deleted_everywhere(store, keys)):
                return
        store.delete(pending, durable=False)


def _list_own(store: Store, prefix: str) -> Iterable[str]:
    return foreign.skip(prefix, store.list(prefix), is_own)


def _is_deleted_everywhere(store: Store, keys: Sequence[str]) -> bool:
    """Delete the keys, and return whether all their owners confirmed it."""
    if not keys:
        return True
    replicas = len(store.locate(keys[0])) or None
    timeout_s = CONFIRM_S + CONFIRM_KEY_S * len(keys)
    try:
        deleted = store.multi_delete(keys, w=replicas, timeout_s=timeout_s, durable=False)
    except DynamoError:
        return False
    return all(set(store.locate(key)) <= set(written.nodes) for key, written in deleted.items())
