"""The implementation of `mapreduce.features.reuse.contract.Cache` on a cluster's store."""

import threading
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cache

import msgspec
from msgspec.structs import replace

from dynamo import files
from dynamo.errors import UNDECODABLE, CorruptData
from dynamo.files import Manifest
from dynamo.files.catalog import calls, contents, jobs, sharing
from dynamo.store import Store
from mapreduce.data.locations import RUNS, is_url
from mapreduce.data.outputs import Output, Part, is_main
from mapreduce.engine.plan import store_keys
from mapreduce.engine.runs.run import Run
from mapreduce.engine.scheduling.events import AttemptId
from mapreduce.engine.tasks import piece_copies
from mapreduce.features.outcomes import FullResult
from mapreduce.features.reuse.cluster import entries
from mapreduce.features.reuse.cluster.entries import CacheEntry, Limits, Use
from mapreduce.features.reuse.contract import Finished, Wanted
from mapreduce.features.reuse.effects import are_remote, folder_of, path_of


class StoreCache:
    """One run's access to its owner's cache entries. `clock` returns a Unix timestamp."""

    def __init__(
        self, store: Store, run: Run, limits: Limits, clock: Callable[[], float] = time.time
    ) -> None:
        self._store = store
        self._run = run
        self._limits = limits
        self._clock = clock
        self._room_bytes = limits.size_bytes
        """How many more bytes this run may save. Saving more would only evict its own entries."""
        self._progress_lock = threading.Lock()
        """Guards `Run.verified_bytes`, because parallel steps restore in separate threads."""
        self.has_written = False

    # Results of tasks ----------------------------------------------------------------------------

    def find(self, fingerprints: Iterable[str]) -> dict[str, FullResult]:
        results = {key: _result(entry) for key, entry in self._entries(fingerprints).items()}
        return {key: result for key, result in results.items() if result}

    def restore(self, wanted: Sequence[Wanted]) -> list[FullResult | None]:
        pinned = self._use(self._entries(request.fingerprint for request in wanted))
        listed = cache(lambda prefix: set(piece_copies.listed(self._store, prefix)))
        results: list[FullResult | None] = []
        for request in wanted:
            entry = pinned.get(request.fingerprint)
            results.append(None if entry is None else self._present(request, entry, listed))
        parts = (part for result in results if result for part in result.parts)
        self._count(total=sum(part.size_bytes for part in parts))
        return [
            self._with_parts_in_place(request.attempt, result)
            if result and self._are_intact(result.parts)
            else None
            for request, result in zip(wanted, results)
        ]

    def _present(
        self, wanted: Wanted, entry: CacheEntry, listed: Callable[[str], set[str]]
    ) -> FullResult | None:
        """Return an entry's result with only the wanted data, or None if it is unusable.

        `listed` returns the store's keys with a prefix, to check that the pieces still exist.
        """
        if (result := _result(entry)) is None:
            return None
        has_pieces = wanted.with_pieces and result.pieces
        pieces = replace(result.map_output, origin=entry.origin) if has_pieces else ()
        parts = [part for part in result.parts if wanted.with_main_part or not is_main(part.name)]
        blocks = [key for piece in pieces for key in store_keys.block_keys("", piece)]
        writer = store_keys.run_of(entry.origin.partition(":")[0])
        is_usable = not are_remote(self._run, wanted.attempt, parts) and (
            not blocks or listed(store_keys.pieces(writer)).issuperset(blocks)
        )
        return replace(result, pieces=pieces, parts=tuple(parts)) if is_usable else None

    def _are_intact(self, parts: Sequence[Part]) -> bool:
        """Verify cached parts by reading them in full, because any user can overwrite chunks.

        Return False if a part is damaged or not sealed, or if the run is ending.
        """
        left_bytes = sum(part.size_bytes for part in parts)
        try:
            for manifest in map(_manifest, parts):
                for block in files.read_range(self._store, manifest, 0, manifest.size_bytes):
                    if self._run.ending or not manifest._is_sealed:
                        return False
                    left_bytes -= len(block)
                    self._count(done=len(block))
        except CorruptData:
            return False
        finally:
            self._count(done=left_bytes)
        return True

    def _count(self, done: int = 0, total: int = 0) -> None:
        """Add bytes to the verification progress that the job's status shows."""
        with self._progress_lock:
            done_before, total_before = self._run.verified_bytes
            self._run.verified_bytes = done_before + done, total_before + total

    def save(self, finished: Sequence[Finished], ttl_s: float | None = None) -> int:
        new: dict[str, CacheEntry] = {}
        manifests: list[Manifest] = []
        for fingerprint, attempt, result, *_ in finished:
            size_bytes = _size_bytes(result)
            if size_bytes > self._room_bytes or are_remote(self._run, attempt, result.parts):
                continue
            parts = tuple(self._in_store(attempt, part) for part in result.parts)
            self._room_bytes -= size_bytes
            own = list(map(_manifest, parts))
            content = msgspec.msgpack.encode(replace(result, parts=parts))
            entry = self._entry(content, own, size_bytes, ttl_s)
            if any(not piece.attached for piece in result.pieces):
                origin = store_keys.origin(attempt.task.job, attempt.task.index, attempt.number)
                entry = replace(entry, origin=result.map_output.origin or origin)
            new[fingerprint] = entry
            manifests += own
        self._add(new, manifests)
        return len(new)

    def _in_store(self, attempt: AttemptId, part: Part) -> Part:
        """Return the part as a file in the store, copying it if it is on a shared disk.

        The cache needs its own copy because the commit hands the original to the user.
        """
        if not is_url(path_of(self._run, attempt, part)):
            return part
        return _copied(part, attempt, folder_of(self._store, self._run, attempt, part), self._parts)

    def _with_parts_in_place(self, attempt: AttemptId, result: FullResult) -> FullResult:
        """Copy cached parts out of the store if their destination is on a shared disk."""
        parts = (
            _copied(part, attempt, self._parts, folder_of(self._store, self._run, attempt, part))
            if is_url(path_of(self._run, attempt, part))
            else part
            for part in result.parts
        )
        return replace(result, parts=tuple(parts))

    @property
    def _parts(self) -> Output:
        """The store output for cached parts. They are never published, so any folder works."""
        return self._run.open_output(self._store, f"/{RUNS}")

    # Records -------------------------------------------------------------------------------------

    def read_record(self, key: str) -> bytes | None:
        entry = self._entries([key]).get(key)
        if entry is None:
            return None
        try:
            manifest = msgspec.msgpack.decode(entry.content, type=Manifest)
            return b"".join(files.read_range(self._store, manifest, 0, manifest.size_bytes))
        except (CorruptData, *UNDECODABLE):
            return None

    def write_record(self, key: str, value: bytes, ttl_s: float | None = None) -> None:
        with files.Writer(self._store, owner=self._run.id) as writer:
            writer.write(value)
        content = msgspec.msgpack.encode(writer.manifest)
        entry = self._entry(content, [writer.manifest], len(value), ttl_s)
        self._add({key: entry}, [writer.manifest])

    # Entries -------------------------------------------------------------------------------------

    def _entry(
        self, content: bytes, manifests: list[Manifest], size_bytes: int, ttl_s: float | None
    ) -> CacheEntry:
        return CacheEntry(
            run=self._run.id,
            owner=self._run.spec.owner,
            used_at=self._clock(),
            ttl_s=ttl_s,
            size_bytes=size_bytes + len(content),
            uploads=tuple(sorted(contents.uploads(self._store, manifests))),
            content=content,
        )

    def _entries(self, fingerprints: Iterable[str]) -> dict[str, CacheEntry]:
        wanted = {self._key(fingerprint): fingerprint for fingerprint in fingerprints}
        return {
            wanted[key]: entry
            for key, entry in entries.read(self._store, wanted, CacheEntry)
            if not entry.is_expired(self._limits, self._clock())
        }

    def _add(self, new: Mapping[str, CacheEntry], manifests: Sequence[Manifest]) -> None:
        """Store new entries, after marking their chunks as shared.

        The markers keep the run's cleanup, or a purge of its output, from deleting the chunks.
        """
        if new:
            self._register()
            sharing.mark(self._store, manifests)
            self._put(new)

    def _use(self, cached: Mapping[str, CacheEntry]) -> dict[str, CacheEntry]:
        """Pin and renew entries for this run, and return those that were pinned in time.

        This method writes a `Use` and then rereads the entry, whereas eviction deletes the entry
        and then reads the uses. So in a race, at least one side sees the other's write.
        """
        if not cached:
            return {}
        self._register()
        for batch in calls.in_batches(cached):
            origins = [cached[key].origin for key in batch]
            uploads = [upload for key in batch for upload in cached[key].uploads]
            use = Use(self._run.id, list(map(self._key, batch)), origins, uploads)
            self._store.put(entries.new_use_key(self._run.id), msgspec.msgpack.encode(use))
        now = self._clock()
        renewed = {
            key: replace(entry, used_at=now, ttl_s=None)
            for key, entry in self._entries(cached).items()
            if (entry.run, entry.content) == (cached[key].run, cached[key].content)
        }
        self._put(renewed)
        return renewed

    def _register(self) -> None:
        if not self.has_written:
            self._store.put(jobs.hold_key(self._run.id), b"")
            self._store.put(entries.RUNS + self._run.id, jobs.HAS_HOLD)
            self.has_written = True

    def _put(self, new: Mapping[str, CacheEntry]) -> None:
        for batch in calls.in_batches(new):
            self._store.multi_put({self._key(k): msgspec.msgpack.encode(new[k]) for k in batch})

    def _key(self, fingerprint: str) -> str:
        return entries.entry_key(self._run.spec.owner, fingerprint)


def _copied(part: Part, attempt: AttemptId, source: Output, target: Output) -> Part:
    blocks = ((block, 0) for block in source.read_part(part))
    return replace(part, token=target.write(part.name, str(attempt), blocks).token)


def _result(entry: CacheEntry) -> FullResult | None:
    try:
        return msgspec.msgpack.decode(entry.content, type=FullResult)
    except UNDECODABLE:
        return None


def _size_bytes(result: FullResult) -> int:
    """Return the stored size of a result's pieces and parts."""
    # Prefer the counter, because a piece records only its uncompressed size.
    pieces = result.counters.get("shuffle_bytes") or sum(p.size_bytes for p in result.pieces)
    return (pieces if result.pieces else 0) + sum(part.size_bytes for part in result.parts)


def _manifest(part: Part) -> Manifest:
    return msgspec.msgpack.decode(part.token, type=Manifest)
