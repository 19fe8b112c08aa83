"""Finds the files that have missing or corrupt chunks.

A listing does not prove that a chunk is readable, because nodes list large values without
reading them. So this module reads the chunks: either all of them, or those of which a node
has found a corrupt copy. Other read errors, such as timeouts, say nothing about the chunk
and are raised.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from enum import StrEnum
from functools import partial
from itertools import islice

from dynamo.errors import CorruptData, DynamoError, QuorumFailed
from dynamo.files import index
from dynamo.files.catalog import calls, contents, sharing
from dynamo.files.chunks import Expected, expected_of
from dynamo.files.manifest import Manifest, manifests_among
from dynamo.store import Reading, Store

BATCH_BYTES = 16 << 20
SUSPECTS_AT_ONCE = 32
"""The batch size for reading keys that may be corrupt.

It is a compromise: the values may be large, but each batch with corrupt replicas waits for
its whole timeout.
"""


class Problem(StrEnum):
    """Why a chunk can't be read."""

    MISSING = "is missing"
    CORRUPT = "has no intact copy"
    CHANGED = "fails its checksum"
    """The stored bytes differ from those that the manifest describes."""


Problems = dict[str, Problem]
"""The problem of each unreadable chunk, by chunk key."""


def read(
    store: Store, wanted: Collection[Expected], r: int | None = None
) -> tuple[dict[str, bytes], Problems]:
    """Read chunks, and return the stored bytes of intact chunks and the problems of the rest.

    One replica is asked first. Chunks that it lacks are read again with the quorum `r`.
    """
    stored = {entry.key: entry.chunk.stored for entry in wanted if entry.chunk.stored}
    corrupt: set[str] = set()
    for quorum in (1, r):
        keys = [
            entry.key for entry in wanted if entry.key not in stored and entry.key not in corrupt
        ]
        readings, failed = _get(store, keys, quorum)
        stored |= {key: reading.values[0] for key, reading in readings.items() if reading.values}
        corrupt |= failed
    problems: Problems = {}
    for entry in wanted:
        if entry.key not in stored:
            problems[entry.key] = Problem.CORRUPT if entry.key in corrupt else Problem.MISSING
        elif not entry.matches(stored[entry.key]):
            problems[entry.key] = Problem.CHANGED
    return {key: data for key, data in stored.items() if key not in problems}, problems


def by_reading(
    store: Store, manifests: Mapping[str, Manifest], progress: Callable[[int], object] = int
) -> dict[str, Problems]:
    """Read all chunks of the files, and return the problems of each damaged file by path.

    Memory use is bounded. `progress` is called with the number of bytes in each batch.
    """
    damaged: dict[str, Problems] = {}
    chunks = ((path, entry) for path in manifests for entry in _chunks(store, manifests[path]))
    for batch in _in_batches(chunks):
        _, problems = read(store, [entry for _, entry in batch])
        for path, entry in batch:
            if entry.key in problems:
                damaged.setdefault(path, {})[entry.key] = problems[entry.key]
        progress(sum(entry.chunk.size_bytes for _, entry in batch))
    return damaged


def unreadable(store: Store, keys: Iterable[str]) -> set[str]:
    """Return those of `keys` whose copies are all corrupt."""
    rest = iter(sorted(keys))
    windows = iter(lambda: list(islice(rest, SUSPECTS_AT_ONCE)), [])
    return {key for window in windows for key in _get(store, window, 1)[1]}


def suspects(store: Store, manifests: Mapping[str, Manifest]) -> set[str]:
    """Return the paths of the files with a chunk that is missing or known to be corrupt.

    This uses listings and the nodes' reports of corruption, instead of reading whole files.
    """
    keys = set(contents.chunk_keys(store, manifests.values()))
    if not keys:
        return set()
    lost = sharing.missing_chunks(store, manifests.values())
    lost |= unreadable(store, keys & store._corrupt_keys())
    return {path for path, file in manifests.items() if contents.names_any(store, file, lost)}


def in_all_files(
    store: Store, examine: Callable[[Mapping[str, Manifest]], Mapping[str, Problems]]
) -> dict[str, Problems]:
    """Call `examine` on all files in batches, and return the problems that it finds by path.

    Files that were deleted or replaced during the examination are left out.
    """
    damaged: dict[str, Problems] = {}
    for paths in calls.in_batches(store.list("/")):
        manifests = _newest(store, paths)
        problems = examine(manifests)
        now = _newest(store, problems)
        damaged |= {path: problems[path] for path in now if now[path] == manifests[path]}
    return damaged


def among_keys(
    store: Store, corrupt: Collection[str], manifests: Mapping[str, Manifest]
) -> dict[str, Problems]:
    """Return the problems, by path, of the files that have a chunk among the `corrupt` keys."""
    damaged: dict[str, Problems] = {}
    for path, manifest in manifests.items():
        keys = [entry.key for entry in _chunks(store, manifest) if entry.key in corrupt]
        if keys:
            damaged[path] = dict.fromkeys(keys, Problem.CORRUPT)
    return damaged


def _chunks(store: Store, manifest: Manifest) -> Iterator[Expected]:
    """Yield the chunks of a file and its index, except those below an unreadable index section."""
    sections = index.tree(manifest, lambda wanted: read(store, wanted)[0])
    return (entry for section in sections for entry in expected_of(section))


def _newest(store: Store, paths: Iterable[str]) -> dict[str, Manifest]:
    readings = calls.read_all(store, paths)
    return {
        path: file for path, reading in readings for file in manifests_among(reading.values[:1])
    }


def _in_batches(chunks: Iterable[tuple[str, Expected]]) -> Iterator[list[tuple[str, Expected]]]:
    batch: list[tuple[str, Expected]] = []
    size_bytes = 0
    for path, entry in chunks:
        batch.append((path, entry))
        size_bytes += entry.chunk.size_bytes
        if size_bytes >= BATCH_BYTES or len(batch) >= calls.BATCH_KEYS:
            yield batch
            batch = []
            size_bytes = 0
    if batch:
        yield batch


def _get(store: Store, keys: Collection[str], r: int | None) -> tuple[dict[str, Reading], set[str]]:
    """Read `keys`, and return the readings and the set of keys that have no intact copy."""
    readings, failed = calls.attempt(partial(store.multi_get, keys, r=r), keys)
    for error in failed.values():
        if not _is_corruption(error):
            raise error
    return readings, set(failed)


def _is_corruption(error: DynamoError) -> bool:
    """Return whether a read failed only because of corrupt copies.

    A replica that was silent, or refused for another reason, may still have an intact copy.
    """
    if isinstance(error, QuorumFailed):
        return not error.silent and error.reason.startswith("corrupt on ")
    return isinstance(error, CorruptData)
