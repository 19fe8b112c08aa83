"""Listing and removing the cluster's cache entries, and deleting unreferenced pieces.

An entry is not removed while a run that saved or restored it is running. Eviction is safe on
any master at any time, even on a former leader: see `StoreCache._use`.

The argument `ended` names runs that have ended although their stored records may not say so yet,
because a full store accepts no final record. Their holds are deleted, so that the collector can
free their cached files too.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from typing import NamedTuple

import msgspec

from dynamo import foreign
from dynamo.files.catalog import calls, jobs
from dynamo.own_keys import is_own
from dynamo.store import Store
from mapreduce.engine.plan import store_keys
from mapreduce.engine.runs import piece_deletion
from mapreduce.engine.tasks import piece_copies
from mapreduce.features.reuse.cluster import entries
from mapreduce.features.reuse.cluster.entries import ENTRIES, RUNS, USES, CacheEntry, Limits, Use


class Usage(msgspec.Struct, frozen=True):
    """A summary of the cache entries that one job's runs have saved."""

    job: str
    owner: str
    entries: int
    size_bytes: int
    used_at: float
    in_use: bool
    """Whether a running job needs any of these entries."""


class Cleared(msgspec.Struct, frozen=True):
    """What was removed, and how many entries stay because running jobs need them."""

    entries: int = 0
    size_bytes: int = 0
    in_use: int = 0


class _Contents(NamedTuple):
    entries: dict[str, CacheEntry]
    """All entries by key, with their `content` left empty."""
    in_use: set[str]
    """The keys of the entries that running jobs need."""
    garbage: list[str]
    """The keys of damaged entries, and of `Use` pins whose runs have ended."""


def usage(store: Store, ended: Collection[str] = ()) -> list[Usage]:
    """Return the cache usage of each job, most recently used first."""
    contents = _read(store, ended)
    by_job: dict[tuple[str, str], dict[str, CacheEntry]] = {}
    for key, entry in contents.entries.items():
        by_job.setdefault((entries.job_of(entry.run), entry.owner), {})[key] = entry
    listed = (
        Usage(
            *job_and_owner,
            entries=len(own),
            size_bytes=_size_bytes(own.values()),
            used_at=max(entry.used_at for entry in own.values()),
            in_use=not contents.in_use.isdisjoint(own),
        )
        for job_and_owner, own in by_job.items()
    )
    return sorted(listed, key=lambda job: -job.used_at)


def clear(
    store: Store, chosen: Callable[[CacheEntry], bool], ended: Collection[str] = ()
) -> Cleared:
    """Remove the `chosen` entries, unless they are in use."""
    contents = _read(store, ended)
    matching = {key: entry for key, entry in contents.entries.items() if chosen(entry)}
    removed = {key: entry for key, entry in matching.items() if key not in contents.in_use}
    _remove(store, [*removed, *contents.garbage], ended)
    return Cleared(len(removed), _size_bytes(removed.values()), len(matching) - len(removed))


def forget_job(
    store: Store, job: str, *, only_unasked: bool = False, ended: Collection[str] = ()
) -> None:
    """Remove a job's cache entries.

    With `only_unasked`, remove only the entries that failed runs without reuse have saved.
    """

    def is_chosen(entry: CacheEntry) -> bool:
        return entries.job_of(entry.run) == job and (entry.ttl_s is not None or not only_unasked)

    if any(store.list(f"{RUNS}{job}-", limit=1)):
        clear(store, is_chosen, ended)


def evict(store: Store, limits: Limits, now: float, ended: Collection[str] = ()) -> None:
    """Remove expired entries, then the least recently used, until the cache fits its limit."""
    contents = _read(store, ended)
    excess_bytes = _size_bytes(contents.entries.values()) - limits.size_bytes
    unused = [(key, entry) for key, entry in contents.entries.items() if key not in contents.in_use]
    unused.sort(key=lambda item: (not item[1].is_expired(limits, now), item[1].used_at))
    evicted = []
    for key, entry in unused:
        if excess_bytes <= 0 and not entry.is_expired(limits, now):
            break
        evicted.append(key)
        excess_bytes -= entry.size_bytes
    _remove(store, [*evicted, *contents.garbage], ended)


def _read(store: Store, ended: Collection[str] = ()) -> _Contents:
    keys = list(store.list(ENTRIES))
    heads = _heads(store, keys)
    uses = _uses(store)
    runs = {entry.run for entry in heads.values()} | {use.run for use in uses.values()}
    running = _running(store, runs.difference(ended))
    in_use = {key for key, entry in heads.items() if entry.run in running}
    in_use.update(key for use in uses.values() if use.run in running for key in use.keys)
    garbage = list(foreign.skip(ENTRIES, (key for key in keys if key not in heads), is_own))
    garbage += [key for key, use in uses.items() if use.run not in running]
    return _Contents(heads, in_use, garbage)


def _remove(store: Store, keys: Iterable[str], ended: Collection[str]) -> None:
    """Delete entries and `Use` pins, and then the unreferenced pieces of ended runs.

    The reference to a piece passes from its run to an entry, and from there to a `Use`.
    Reading them in the same order ensures that a reference is not missed while it moves.
    """
    _delete(store, keys)
    holders = _holders(store)
    _delete(store, map(jobs.hold_key, sorted(holders.intersection(ended))))
    runs = holders | {key.removeprefix(RUNS) for key in store.list(RUNS)}
    recorded_as_running = _running(store, runs)
    running = recorded_as_running.difference(ended)
    kept = _heads(store, store.list(ENTRIES))
    referenced = {entry.origin for entry in kept.values()}
    referenced.update(origin for use in _uses(store).values() for origin in use.origins)
    with_entries = {entry.run for entry in kept.values()}
    for run in sorted(runs - running):
        blocks = list(piece_copies.listed(store, store_keys.pieces(run)))
        unreferenced = (key for key in blocks if store_keys.origin_of(key) not in referenced)
        piece_deletion.delete(store, unreferenced)
        # Until the final record is stored, the collector needs the run's key to see the run's end.
        if run in with_entries or run in recorded_as_running:
            continue
        if not (blocks and any(piece_copies.listed(store, store_keys.pieces(run)))):
            store.delete(RUNS + run)
            store.delete(jobs.hold_key(run))


def _holders(store: Store) -> set[str]:
    """Return the runs that have a hold."""
    runs = {key: key.removeprefix(USES).partition(":")[0] for key in store.list(USES)}
    return {run for key, run in runs.items() if key == jobs.hold_key(run)}


def _heads(store: Store, keys: Iterable[str]) -> dict[str, CacheEntry]:
    stored = entries.read(store, keys, CacheEntry)
    return {key: msgspec.structs.replace(entry, content=b"") for key, entry in stored}


def _uses(store: Store) -> Mapping[str, Use]:
    return dict(entries.read(store, store.list(USES), Use))


def _running(store: Store, runs: set[str]) -> set[str]:
    return jobs.running(store, runs, calls.majority(store))


def _delete(store: Store, keys: Iterable[str]) -> None:
    for batch in calls.in_batches(keys):
        store.multi_delete(batch)


def _size_bytes(cached: Iterable[CacheEntry]) -> int:
    return sum(entry.size_bytes for entry in cached)
