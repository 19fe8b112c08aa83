"""A read-only scan of all chunks and of everything that refers to them.

A scan is not a snapshot, so its order matters. References are read in the order in which a
file passes through them: lease or run, cache, compare-and-set proposal, path, backup of a job's
output, trash. Any other change of reference, such as a move, rewrites the upload's sharing
marker, and the scan compares the markers at its start and its end.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field

from dynamo import foreign
from dynamo.files.catalog import calls, contents, jobs, keys, parts, sharing, trash
from dynamo.files.manifest import Manifest, manifests_among
from dynamo.own_keys import is_own
from dynamo.store import Store, proposed_values


@dataclass
class Findings:
    """The result of a scan. The sets contain upload ids, grouped by what refers to them."""

    chunks: dict[str, set[str]] = field(default_factory=dict)
    """The chunk keys of each upload at the scan's start; empty if only its marker is left."""
    in_progress: set[str] = field(default_factory=set)
    """The uploads used by a lease, an open compare-and-set or a running job, or just moved."""
    of_cache: set[str] = field(default_factory=set)
    of_files: set[str] = field(default_factory=set)
    of_deleted: set[str] = field(default_factory=set)
    marks: dict[str, tuple[bytes, ...]] = field(default_factory=dict)
    files: int = 0
    incomplete: list[str] = field(default_factory=list)
    """Paths with a chunk that was not listed. They may have been written during the scan."""
    in_parts: dict[str, float] = field(default_factory=dict)
    """The folder of each S3 multipart upload, with the time of its newest file."""

    @property
    def unnamed(self) -> set[str]:
        named = self.in_progress | self.of_cache | self.of_files | self.of_deleted
        return self.chunks.keys() - named


class Scan:
    """One scan of the store for chunks and the references to them.

    All replicas are read, because a write that was acknowledged while nodes were down may be
    on a single owner. `run` raises `DynamoError` if anything can't be read.
    """

    def __init__(
        self, store: Store, progress: Callable[[], object] = int, *, is_report: bool = False
    ) -> None:
        """Prepare a scan that calls `progress` for each file.

        With `is_report`, open compare-and-set proposals are not read, because the store may
        reach the members under different addresses. Nothing may be deleted based on such a scan.
        """
        self._is_report = is_report
        self._store = store
        self._r = calls.replicas(store)
        self._progress = progress
        self._findings = Findings()

    def run(self) -> Findings:
        self._list_chunks()
        self._read_marks()
        self._read_leases()
        self._read_runs()
        self._read_cache()
        self._read_proposals()
        self._read_files()
        self._read_backups()
        self._read_deleted()
        self._compare_marks()
        return self._findings

    def _list_chunks(self) -> None:
        for key in self._list_own(keys.CHUNKS):
            self._findings.chunks.setdefault(keys.upload_of(key), set()).add(key)

    def _read_marks(self) -> None:
        self._findings.marks = self._marks()
        for upload in self._findings.marks:
            self._findings.chunks.setdefault(upload, set())

    def _read_leases(self) -> None:
        held = {key.removeprefix(keys.LEASES) for key in self._list(keys.LEASES)}
        self._findings.in_progress |= {
            upload for upload in self._findings.chunks if keys.lease_of(upload) in held
        }

    def _read_runs(self) -> None:
        owners = {upload: keys.owner_of(upload) for upload in self._findings.chunks}
        running = jobs.running(self._store, set(owners.values()) - {""}, self._r)
        released = jobs.released(self._store, running, self._r)
        # Cached uploads have a sharing marker. A new leader may need a released run's other
        # uploads to rebuild the final record.
        self._findings.in_progress |= {
            upload
            for upload, run in owners.items()
            if run in running and not (run in released and upload in self._findings.marks)
        }

    def _read_cache(self) -> None:
        self._findings.of_cache = jobs.cached(self._store, self._r)

    def _read_proposals(self) -> None:
        """Record the uploads that open compare-and-set proposals refer to.

        A conditional write with an unknown outcome may complete after its lease has expired.
        """
        for value in () if self._is_report else proposed_values(self._store, "/"):
            self._findings.in_progress |= contents.uploads(self._store, manifests_among([value]))

    def _read_files(self) -> None:
        findings = self._findings
        for path, manifests in self._manifests(self._list("/")):
            findings.of_files |= contents.uploads(self._store, manifests[1:])
            is_incomplete = False
            for section in contents.with_sections(self._store, manifests[:1]):
                findings.of_files |= keys.uploads_in([section])
                is_incomplete |= any(map(self._is_unlisted, section.chunk_keys))
            findings.files += 1
            if folder := parts.folder_of(path):
                written_at = manifests[0].modified_at
                findings.in_parts[folder] = max(written_at, findings.in_parts.get(folder, 0.0))
            if is_incomplete:
                findings.incomplete.append(path)
            self._progress()

    def _is_unlisted(self, key: str) -> bool:
        return key not in self._findings.chunks.get(keys.upload_of(key), ())

    def _read_backups(self) -> None:
        for _, manifests in self._manifests(jobs.backup_keys(self._store, self._r)):
            self._findings.in_progress |= contents.uploads(self._store, manifests)

    def _read_deleted(self) -> None:
        for _, record in trash.records_under(self._store, "/", self._r):
            self._findings.of_deleted |= contents.uploads(self._store, [record.manifest])

    def _compare_marks(self) -> None:
        before = self._findings.marks
        self._findings.in_progress |= {
            u for u, now in self._marks().items() if now != before.get(u)
        }

    def _marks(self) -> dict[str, tuple[bytes, ...]]:
        readings = calls.read_all(self._store, self._list_own(keys.SHARED), self._r)
        return {key.removeprefix(keys.SHARED): reading.values for key, reading in readings}

    def _list_own(self, prefix: str) -> Iterator[str]:
        return foreign.skip(prefix, self._list(prefix), is_own)

    def _manifests(self, names: Iterable[str]) -> Iterator[tuple[str, list[Manifest]]]:
        """Yield each key with its manifests, newest first. Values that aren't files are skipped."""
        for key, reading in calls.read_all(self._store, names, self._r):
            if manifests := manifests_among(reading.values):
                yield key, manifests

    def _list(self, prefix: str) -> Iterator[str]:
        return self._store.list(prefix, r=self._r)


def damaged(store: Store, paths: Iterable[str]) -> dict[str, list[str]]:
    """Return the missing chunk keys by path, ignoring files that change during the check."""
    missing_by_path = {}
    r = calls.replicas(store)
    for path, reading in calls.read_all(store, paths, r):
        missing = sharing.missing_chunks(store, manifests_among(reading.values[:1]), r)
        if missing and store.get(path, r=r).value == reading.value:
            missing_by_path[path] = sorted(missing)
    return missing_by_path
