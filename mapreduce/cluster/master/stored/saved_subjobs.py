"""Stores the splits and results of subjobs, for a new leader and for `mapreduce replay`.

The splits and listings are stored first, in parts. Then one key says that the subjob has begun, and
how many parts of splits there are. Everything here blocks on the store.
"""

import gzip
from collections.abc import Iterable, Iterator, Mapping

import msgspec

from dynamo.store import Store
from mapreduce.cluster.master.stored import journal
from mapreduce.data.inputs import Split
from mapreduce.engine.plan import store_keys
from mapreduce.engine.runs.listings import Listed
from mapreduce.engine.runs.run import Run
from mapreduce.engine.runs.subjob import Subjob, SubjobResult, WholeSubjob
from mapreduce.features.outcomes import FullResult
from mapreduce.features.report.reporter import FullSubjobResult


class RunFlags(msgspec.Struct, frozen=True):
    """Planning results that are stored when a subjob begins, so that later leaders use the same."""

    replaces_output: bool = False
    partitions: int = 0


def layout_items(run: Run, subjob: Subjob, term: int) -> dict[str, bytes]:
    """Return the keys and values of a subjob's layout. The last key marks the subjob as begun."""
    parts = journal.packed(map(msgspec.msgpack.encode, subjob.layout.splits))
    items = {store_keys.plan(subjob.name, term, n): part for n, part in enumerate(parts)}
    items |= _listing_items(run, subjob.name, [subjob.step], term)
    flags = RunFlags(run.replaces_output, subjob.layout.partitions)
    begun = msgspec.msgpack.encode((len(parts), flags))
    return items | {store_keys.subjob_state(subjob.name, term): begun}


def _listing_items(run: Run, subjob: str, steps: Iterable[int], term: int) -> dict[str, bytes]:
    """Return the keys and values of the steps' input listings that the run will need again."""
    listed = run.listings.kept_for(steps)
    data = msgspec.msgpack.encode(listed) if listed else b""
    return {
        store_keys.listing(run.id, subjob, term, number): data[start : start + journal.KEY_BYTES]
        for number, start in enumerate(range(0, len(data), journal.KEY_BYTES))
    }


def read_listings(store: Store, run: Run) -> Iterator[Listed]:
    """Yield the stored input listings of each begun subjob, from the newest term that began it."""
    stored = sorted(store.list(store_keys.listing(run.id)))
    for name in (*run.subjobs, store_keys.whole(run.id)) if stored else ():
        if (term := _newest_term(store, name)) is not None:
            keys = [key for key in stored if key.startswith(store_keys.listing(run.id, name, term))]
            if data := b"".join(store.get(key).values[0] for key in keys):
                yield msgspec.msgpack.decode(data, type=Listed)


def save_layout(store: Store, run: Run, subjob: Subjob, term: int) -> None:
    items = layout_items(run, subjob, term)
    begun = items.popitem()
    store.multi_put(items)
    store.put(*begun)


def read_start(store: Store, subjob: str) -> tuple[RunFlags, list[str]] | None:
    """Return a subjob's flags and the keys of its splits, or None if it has not begun.

    If two masters have begun it, the newer term is valid: the other master could not confirm its
    term afterwards, and has assigned no task.
    """
    if (term := _newest_term(store, subjob)) is None:
        return None
    value = store.get(store_keys.subjob_state(subjob, term)).values[0]
    parts, flags = msgspec.msgpack.decode(value, type=tuple[int, RunFlags])
    return flags, [store_keys.plan(subjob, term, n) for n in range(parts)]


def read_splits(store: Store, keys: list[str]) -> list[Split]:
    readings = store.multi_get(keys)
    return [
        split
        for key in keys
        for split in msgspec.msgpack.decode(readings[key].values[0], type=list[Split])
    ]


def find_splits(store: Store, subjob: str) -> list[Split]:
    """Return the splits of a subjob whose run has ended, or [] if they are no longer stored."""
    keys = sorted(store.list(store_keys.plan(subjob)))
    newest = keys[-1].rpartition(":")[0] if keys else ""
    return read_splits(store, [key for key in keys if key.startswith(newest)])


def save_unsupplied(store: Store, subjob: str) -> None:
    store.put(store_keys.unsupplied(subjob), b"")


def read_unsupplied(store: Store, subjobs: Iterable[str]) -> list[str]:
    """Return those of `subjobs` for which a leader has found no task in the reuse cache."""
    return [name for name in subjobs if store.get(store_keys.unsupplied(name)).values]


def save_whole(
    store: Store, run: Run, subjobs: Mapping[str, WholeSubjob[FullResult]], term: int
) -> None:
    """Store the fully reused subjobs in several values, then the count that marks them complete."""
    name = store_keys.whole(run.id)
    data = msgspec.msgpack.encode(subjobs)
    starts = range(0, len(data), journal.KEY_BYTES)
    for number, start in enumerate(starts):
        store.put(store_keys.journal(name, term, number), data[start : start + journal.KEY_BYTES])
    steps = (run.subjobs[subjob].step for subjob in subjobs)
    if listings := _listing_items(run, name, steps, term):
        store.multi_put(listings)
    store.put(store_keys.subjob_state(name, term), msgspec.msgpack.encode(len(starts)))


def read_whole(store: Store, run: Run) -> dict[str, WholeSubjob[FullResult]] | None:
    """Return the fully reused subjobs from the newest term, or None if no leader stored them."""
    name = store_keys.whole(run.id)
    if (term := _newest_term(store, name)) is None:
        return None
    parts = msgspec.msgpack.decode(store.get(store_keys.subjob_state(name, term)).values[0])
    data = b"".join(store.get(store_keys.journal(name, term, n)).values[0] for n in range(parts))
    return msgspec.msgpack.decode(data, type=dict[str, WholeSubjob[FullResult]])


def _newest_term(store: Store, subjob: str) -> int | None:
    keys = store.list(store_keys.subjob_state(subjob))
    return max((int(key.rpartition(":")[2]) for key in keys), default=None)


def save_result(store: Store, subjob: Subjob, result: SubjobResult) -> None:
    """Store a subjob's result, compressed if it is large.

    The result names each file twice, so with 100,000 portions it would exceed the value limit.
    """
    data = msgspec.msgpack.encode(result)
    is_large = len(data) > journal.KEY_BYTES
    store.put(store_keys.subjob_result(subjob.name), gzip.compress(data, 1) if is_large else data)


def _decode_result(data: bytes) -> SubjobResult:
    is_gzip = data.startswith(b"\x1f\x8b")  # a msgpack map never starts with these bytes
    return msgspec.msgpack.decode(gzip.decompress(data) if is_gzip else data, type=FullSubjobResult)


def read_results(store: Store, run: Run) -> dict[str, SubjobResult]:
    """Return the stored results of a run's finished subjobs, by name."""
    # Any sibling will do, because results stored by two leaders differ only in their times.
    names = {store_keys.subjob_result(name): name for name in run.subjobs}
    return {
        names[key]: _decode_result(reading.values[0])
        for key, reading in store.multi_get(names).items()
        if reading.values
    }
