"""The garbage collector for expired upload leases, old deleted files and unreferenced chunks.

It only reads and deletes, so it works on full disks. Losing the state that it keeps between
rounds only delays deletions, so it may die at any moment. Several collectors may run at once.
"""

import time
from collections.abc import Callable, Collection, Mapping
from typing import NamedTuple

from dynamo import foreign
from dynamo.errors import Unreachable
from dynamo.files.catalog import calls, keys, leases, parts, trash
from dynamo.files.catalog.scan import Findings, Scan
from dynamo.own_keys import is_own
from dynamo.store import Reading, Sightings, Store


class Round(NamedTuple):
    """The numbers of leases, deleted files and chunks that one collector round has removed.

    `chunks` includes only the chunks found by the scan. `waiting` is the number of
    unreferenced uploads that another round must confirm before they are deleted.
    """

    leases: int
    deleted_files: int
    chunks: int
    waiting: int


class GarbageCollector:
    """Collects the garbage of files in `store`, one round per call of `collect`.

    An upload's lease expires after `lease_s` without a heartbeat, unless its process may be
    merely paused, as after Ctrl-Z. A deleted file is kept for `keep_deleted_s`.

    >>> import io
    >>> from dynamo import files, store
    >>> memory = store.MemoryStore()
    >>> _ = files.write(memory, "/a", io.BytesIO(bytes(9000))); files.remove(memory, "/a")
    >>> GarbageCollector(memory, lease_s=3600, keep_deleted_s=0).collect(), list(memory.list(""))
    (Round(leases=0, deleted_files=1, chunks=0, waiting=0), [])
    """

    def __init__(self, store: Store, lease_s: float, keep_deleted_s: float) -> None:
        self._store = store
        self._lease_s = max(lease_s, leases.MIN_LEASE_S)
        self._keep_deleted_s = keep_deleted_s
        self._silent: dict[str, tuple[tuple[bytes, ...], float]] = {}
        """The last heartbeat of each lease, and for how many seconds it has been the same."""
        self._looked_at = time.monotonic()
        self._suspects: dict[str, tuple[bytes, ...]] = {}
        """The uploads that the last scan found unreferenced, with their sharing markers' values."""

    def collect(
        self, *, is_short_of_space: bool = False, has_same_owners: Callable[[], bool] = lambda: True
    ) -> Round:
        """Run one round of garbage collection.

        Unless all replicas answer, the round only drops old deleted files and then raises
        `DynamoError`. `has_same_owners` is called after the scan, whose result is discarded
        if the owners of partitions have changed.
        """
        dropped = self._drop_deleted(is_short_of_space)
        ended = self._end_silent_leases()
        findings = self._scan()
        if not has_same_owners():
            return Round(ended, dropped, 0, len(findings.unnamed))
        unnamed = {upload: findings.marks.get(upload, ()) for upload in sorted(findings.unnamed)}
        garbage = self._garbage(unnamed)
        self._suspects = {}
        chunks = self._delete(garbage, findings)
        suspects = {upload: marker for upload, marker in unnamed.items() if upload not in garbage}
        # Delete these uploads' leases on all owners. If an earlier delete has reached only some
        # owners, the uploader could still find its lease and publish the file.
        self._end_leases(set(map(keys.lease_of, suspects)) - {""})
        self._suspects = suspects
        parts.drop_abandoned(self._store, findings.in_parts)
        return Round(ended, dropped, chunks, len(suspects))

    def _scan(self) -> Findings:
        return Scan(self._store).run()

    def _garbage(self, unnamed: Mapping[str, tuple[bytes, ...]]) -> set[str]:
        """Return the uploads that the previous scan also found unreferenced.

        An upload whose sharing marker has changed was copied or moved, and is left out.
        """
        return {
            upload for upload, marker in unnamed.items() if self._suspects.get(upload) == marker
        }

    def _delete(self, uploads: Collection[str], findings: Findings) -> int:
        chunks = sorted(key for upload in uploads for key in findings.chunks[upload])
        markers = sorted(keys.SHARED + upload for upload in uploads if upload in findings.marks)
        for batch in (*calls.in_batches(chunks), *calls.in_batches(markers)):
            self._store.multi_delete(batch)
        return len(chunks)

    def _drop_deleted(self, is_short_of_space: bool) -> int:
        kept_since = time.time() - self._keep_deleted_s
        old = (
            (key, record)
            for key, record in trash.records_under(self._store)
            if is_short_of_space or record.deleted_at <= kept_since
        )
        dropped = 0
        for batch in calls.in_batches(old):
            trash.drop(self._store, dict(batch))
            dropped += len(batch)
        return dropped

    def _end_silent_leases(self) -> int:
        beats = self._records(keys.BEATS)
        held = self._records(keys.LEASES)
        seen = self._store._sightings() if held else Sightings(set(), set())
        now = time.monotonic()
        # Cap the elapsed time: after a long gap between rounds, the cluster may have been down,
        # so that no heartbeat could arrive.
        passed_s = min(now - self._looked_at, self._lease_s / 2)
        self._looked_at = now
        before = self._silent
        self._silent = {}
        ended = set()
        for lease, record in held.items():
            beat = beats.get(lease, record)
            holder = leases.holder_of(beat)
            (last, silent_s) = before.get(lease, (None, 0.0))
            is_silent = beat.values == last and not self._is_stopped(holder, seen)
            silent_s = silent_s + passed_s if is_silent else 0.0
            self._silent[lease] = beat.values, silent_s
            if silent_s >= self._max_silence_s(holder, seen):
                ended.add(lease)
        self._end_leases(ended)
        if unneeded := sorted(beats.keys() - (held.keys() - ended)):
            self._store.multi_delete(keys.BEATS + lease for lease in unneeded)
        return len(ended)

    def _is_stopped(self, holder: leases.Holder, seen: Sightings) -> bool:
        return holder.client in seen.stopped

    def _max_silence_s(self, holder: leases.Holder, seen: Sightings) -> float:
        """Return how long a lease may go without a heartbeat before it expires."""
        # Witnesses are the nodes that watch the uploader's connections. If all have restarted
        # since the last heartbeat, the uploader may be merely paused, so wait longer. An upload
        # without witnesses is small, and can be repeated.
        is_unknown = holder.witnesses and seen.witnesses.isdisjoint(holder.witnesses)
        return self._lease_s * (leases.PATIENCE if is_unknown else 1)

    def _end_leases(self, ended: Collection[str]) -> None:
        """Delete leases on all their owners, so that no uploader finds them afterwards."""
        store = self._store
        needed = calls.replicas(self._store)
        for batch in calls.in_batches(sorted(keys.LEASES + lease for lease in ended)):
            for key, written in store.multi_delete(batch, w=needed).items():
                if calls.owners_in(store, key, written) < needed:
                    raise Unreachable(f"an owner of {key!r} is down")

    def _records(self, prefix: str) -> dict[str, Reading]:
        r = calls.replicas(self._store)
        own_keys = foreign.skip(prefix, self._store.list(prefix, r=r), is_own)
        readings = calls.read_all(self._store, own_keys, r)
        return {key.removeprefix(prefix): reading for key, reading in readings}
