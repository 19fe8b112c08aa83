"""What the store has of a run's subjobs, for a master that takes over and for `mapreduce replay`.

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
    """What was found out about a run, and about one of its subjobs, at their start."""

    replaces_output: bool = False
    partitions: int = 0


def layout_items(run: Run, subjob: Subjob, term: int) -> dict[str, bytes]:
    """What is stored when a subjob begins. The last key says that it has."""
    parts = journal.packed(map(msgspec.msgpack.encode, subjob.layout.splits))
    items = {store_keys.plan(subjob.name, term, n): part for n, part in enumerate(parts)}
    items |= _listing_items(run, subjob.name, [subjob.step], term)
    flags = RunFlags(run.replaces_output, subjob.layout.partitions)
    begun = msgspec.msgpack.encode((len(parts), flags))
    return items | {store_keys.subjob_state(subjob.name, term): begun}


def _listing_items(run: Run, subjob: str, steps: Iterable[int], term: int) -> dict[str, bytes]:
    """The listings that these steps have read, if the rest of the run needs them."""
    listed = run.listings.kept_for(steps)
    data = msgspec.msgpack.encode(listed) if listed else b""
    return {
        store_keys.listing(run.id, subjob, term, number): data[start : start + journal.KEY_BYTES]
        for number, start in enumerate(range(0, len(data), journal.KEY_BYTES))
    }


def read_listings(store: Store, run: Run) -> Iterator[Listed]:
    """Those of the subjobs that have begun, each from its valid term."""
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
    """The run's flags and the keys of the subjob's splits; None if it has not begun.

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
    """The splits of a subjob whose run has ended; empty if they are no longer stored."""
    keys = sorted(store.list(store_keys.plan(subjob)))
    newest = keys[-1].rpartition(":")[0] if keys else ""
    return read_splits(store, [key for key in keys if key.startswith(newest)])


def save_whole(
    store: Store, run: Run, subjobs: Mapping[str, WholeSubjob[FullResult]], term: int
) -> None:
    """Store the subjobs that are reused as a whole: in parts, and then the number of these."""
    name = store_keys.whole(run.id)
    data = msgspec.msgpack.encode(subjobs)
    starts = range(0, len(data), journal.KEY_BYTES)
    for number, start in enumerate(starts):
        store.put(store_keys.journal(name, term, number), data[start : start + journal.KEY_BYTES])
    if listings := _listing_items(run, name, (run.subjobs[one].step for one in subjobs), term):
        store.multi_put(listings)
    store.put(store_keys.subjob_state(name, term), msgspec.msgpack.encode(len(starts)))


def read_whole(store: Store, run: Run) -> dict[str, WholeSubjob[FullResult]] | None:
    """What `save_whole` has stored in the newest term; None if it has not."""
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
    """It names each file twice, so that of 100,000 portions fits into a value only compressed."""
    data = msgspec.msgpack.encode(result)
    is_large = len(data) > journal.KEY_BYTES
    store.put(store_keys.subjob_result(subjob.name), gzip.compress(data, 1) if is_large else data)


def _decode_result(data: bytes) -> SubjobResult:
    is_gzip = data.startswith(b"\x1f\x8b")  # no map of msgpack begins so
    return msgspec.msgpack.decode(gzip.decompress(data) if is_gzip else data, type=FullSubjobResult)


def read_results(store: Store, run: Run) -> dict[str, SubjobResult]:
    """The results of the subjobs that have finished, by name. If two masters have stored one, they
    differ only in their times."""
    names = {store_keys.subjob_result(name): name for name in run.subjobs}
    return {
        names[key]: _decode_result(reading.values[0])
        for key, reading in store.multi_get(names).items()
        if reading.values
    }
