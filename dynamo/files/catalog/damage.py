"""Finds out which files can't be read, although they have their paths.

A listed key is no readable chunk: a node lists a large value without reading it. So chunks are
read here, either all of them, or those of which nodes have found a corrupt copy. A read that fails
for another reason says nothing about its chunk, and its error is raised.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from enum import StrEnum
from functools import partial
from itertools import islice

from dynamo.errors import CorruptData, DynamoError, QuorumFailed
from dynamo.files import index
from dynamo.files.catalog import calls, contents, sharing
from dynamo.files.chunks import Expected, expected_of
from dynamo.files.manifest import Manifest, among
from dynamo.store import Reading, Store

BATCH_BYTES = 16 << 20
SUSPECTS_AT_ONCE = 32
"""Their values may be large, but a read of corrupt replicas waits until its timeout."""


class Problem(StrEnum):
    """Why a chunk can't be read."""

    MISSING = "is missing"
    CORRUPT = "has no intact copy"
    CHANGED = "fails its checksum"
    """The store returns other bytes than the manifest describes."""


Problems = dict[str, Problem]
"""By the key of the chunk."""


def read(
    store: Store, wanted: Collection[Expected], r: int | None = None
) -> tuple[dict[str, bytes], Problems]:
    """The intact chunks as the store has them, and the problems of the others. One replica is
    asked, and for a chunk that it lacks `r`."""
    found = {one.key: one.chunk.stored for one in wanted if one.chunk.stored}
    corrupt: set[str] = set()
    for quorum in (1, r):
        keys = [one.key for one in wanted if one.key not in found and one.key not in corrupt]
        readings, failed = _get(store, keys, quorum)
        found |= {key: reading.values[0] for key, reading in readings.items() if reading.values}
        corrupt |= failed
    problems: Problems = {}
    for one in wanted:
        if one.key not in found:
            problems[one.key] = Problem.CORRUPT if one.key in corrupt else Problem.MISSING
        elif not one.matches(found[one.key]):
            problems[one.key] = Problem.CHANGED
    return {key: data for key, data in found.items() if key not in problems}, problems


def by_reading(
    store: Store, manifests: Mapping[str, Manifest], progress: Callable[[int], object] = int
) -> dict[str, Problems]:
    """Those of the files that are damaged, by path. Reads all their chunks, in bounded memory;
    `progress` gets the bytes just read."""
    damaged: dict[str, Problems] = {}
    chunks = ((path, one) for path in manifests for one in _chunks(store, manifests[path]))
    for batch in _in_batches(chunks):
        _, problems = read(store, [one for _, one in batch])
        for path, one in batch:
            if one.key in problems:
                damaged.setdefault(path, {})[one.key] = problems[one.key]
        progress(sum(one.chunk.size_bytes for _, one in batch))
    return damaged


def unreadable(store: Store, keys: Iterable[str]) -> set[str]:
    """Those of `keys` of which every copy is corrupt."""
    rest = iter(sorted(keys))
    windows = iter(lambda: list(islice(rest, SUSPECTS_AT_ONCE)), [])
    return {key for window in windows for key in _get(store, window, 1)[1]}


def suspects(store: Store, manifests: Mapping[str, Manifest]) -> set[str]:
    """The paths of the files that lack a chunk, or have one that nodes know to be corrupt. That
    takes listings, and no file is read."""
    keys = set(contents.chunk_keys(store, manifests.values()))
    if not keys:
        return set()
    lost = sharing.missing_chunks(store, manifests.values())
    lost |= unreadable(store, keys & store.corrupt_keys())
    return {path for path, one in manifests.items() if contents.names_any(store, one, lost)}


def in_all_files(
    store: Store, examine: Callable[[Mapping[str, Manifest]], Mapping[str, Problems]]
) -> dict[str, Problems]:
    """What `examine` finds in each batch of files, except in those that are gone meanwhile."""
    damaged: dict[str, Problems] = {}
    for paths in calls.in_batches(store.list("/")):
        manifests = _newest(store, paths)
        found = examine(manifests)
        now = _newest(store, found)
        damaged |= {path: found[path] for path in now if now[path] == manifests[path]}
    return damaged


def among_keys(
    store: Store, corrupt: Collection[str], manifests: Mapping[str, Manifest]
) -> dict[str, Problems]:
    """Those of the files that have one of the `corrupt` keys."""
    return {
        path: dict.fromkeys(keys, Problem.CORRUPT)
        for path, manifest in manifests.items()
        if (keys := [one.key for one in _chunks(store, manifest) if one.key in corrupt])
    }


def _chunks(store: Store, manifest: Manifest) -> Iterator[Expected]:
    """All chunks of a file and of its index, except those below a section that can't be read."""
    sections = index.tree(manifest, lambda wanted: read(store, wanted)[0])
    return (one for section in sections for one in expected_of(section))


def _newest(store: Store, paths: Iterable[str]) -> dict[str, Manifest]:
    readings = calls.read_all(store, paths)
    return {path: one for path, reading in readings for one in among(reading.values[:1])}


def _in_batches(chunks: Iterable[tuple[str, Expected]]) -> Iterator[list[tuple[str, Expected]]]:
    batch: list[tuple[str, Expected]] = []
    size_bytes = 0
    for path, one in chunks:
        batch.append((path, one))
        size_bytes += one.chunk.size_bytes
        if size_bytes >= BATCH_BYTES or len(batch) >= calls.BATCH_KEYS:
            yield batch
            batch = []
            size_bytes = 0
    if batch:
        yield batch


def _get(store: Store, keys: Collection[str], r: int | None) -> tuple[dict[str, Reading], set[str]]:
    """The readings of `keys`, and those keys that have no intact copy."""
    readings, failed = calls.attempt(partial(store.multi_get, keys, r=r), keys)
    for error in failed.values():
        if not _is_corruption(error):
            raise error
    return readings, set(failed)


def _is_corruption(error: DynamoError) -> bool:
    """False if a replica that was silent, or refused for another reason, may be intact."""
    if isinstance(error, QuorumFailed):
        return not error.silent and error.reason.startswith("corrupt on ")
    return isinstance(error, CorruptData)
