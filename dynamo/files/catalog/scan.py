"""One look at all chunks and at everything that names them. It changes nothing.

A scan is no snapshot, so its order matters. Names are read in the order in which chunks pass
through them: lease or run, cache, proposal, path, backup of a job, deleted file. Every other change
of name renews the upload's mark, and the marks are read before and after.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field

from dynamo.files.catalog import calls, contents, jobs, keys, parts, sharing, trash
from dynamo.files.manifest import Manifest, among
from dynamo.store import Store, proposed_values


@dataclass
class Findings:
    """The result of a scan. The sets hold uploads."""

    chunks: dict[str, set[str]] = field(default_factory=dict)
    """The keys of each upload when the scan began; none if only its mark is left."""
    in_progress: set[str] = field(default_factory=set)
    """Named by a lease, a proposal or a running job, or moved during the scan."""
    of_cache: set[str] = field(default_factory=set)
    of_files: set[str] = field(default_factory=set)
    of_deleted: set[str] = field(default_factory=set)
    marks: dict[str, tuple[bytes, ...]] = field(default_factory=dict)
    files: int = 0
    incomplete: list[str] = field(default_factory=list)
    """Paths with a chunk that was not listed. They may have been written during the scan."""
    in_parts: dict[str, float] = field(default_factory=dict)
    """The folder of each upload in parts, and when its newest file was written."""

    @property
    def unnamed(self) -> set[str]:
        named = self.in_progress | self.of_cache | self.of_files | self.of_deleted
        return self.chunks.keys() - named


class Scan:
    """Reads all replicas of everything: a write that was acknowledged while nodes
    were down may be on a single owner. Raises `DynamoError` if anything can't be read."""

    def __init__(
        self, store: Store, progress: Callable[[], object] = int, *, is_report: bool = False
    ) -> None:
        """`progress` is called for each file. A scan that `is_report` must not lead to deletes: it
        reads no proposals, because its store may have other addresses than those of the members."""
        self._is_report = is_report
        self._store = store
        self._r = calls.replicas(store)
        self._progress = progress
        self._found = Findings()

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
        return self._found

    def _list_chunks(self) -> None:
        for key in self._list(keys.CHUNKS):
            if upload := keys.upload_of(key):
                self._found.chunks.setdefault(upload, set()).add(key)

    def _read_marks(self) -> None:
        self._found.marks = self._marks()
        for upload in self._found.marks:
            self._found.chunks.setdefault(upload, set())

    def _read_leases(self) -> None:
        held = {key.removeprefix(keys.LEASES) for key in self._list(keys.LEASES)}
        self._found.in_progress |= {one for one in self._found.chunks if keys.lease_of(one) in held}

    def _read_runs(self) -> None:
        owners = {upload: keys.owner_of(upload) for upload in self._found.chunks}
        running = jobs.running(self._store, set(owners.values()) - {""}, self._r)
        self._found.in_progress |= {upload for upload, run in owners.items() if run in running}

    def _read_cache(self) -> None:
        self._found.of_cache = jobs.cached(self._store, self._r)

    def _read_proposals(self) -> None:
        """A conditional write with an unknown outcome can be finished after its lease has ended."""
        for value in () if self._is_report else proposed_values(self._store, "/"):
            self._found.in_progress |= contents.uploads(self._store, among([value]))

    def _read_files(self) -> None:
        found = self._found
        for path, manifests in self._manifests(self._list("/")):
            found.of_files |= contents.uploads(self._store, manifests[1:])
            is_incomplete = False
            for section in contents.with_sections(self._store, manifests[:1]):
                found.of_files |= keys.uploads_in([section])
                is_incomplete |= any(map(self._is_unlisted, section.chunk_keys))
            found.files += 1
            if folder := parts.folder_of(path):
                written_at = manifests[0].modified_at
                found.in_parts[folder] = max(written_at, found.in_parts.get(folder, 0.0))
            if is_incomplete:
                found.incomplete.append(path)
            self._progress()

    def _is_unlisted(self, key: str) -> bool:
        return key not in self._found.chunks.get(keys.upload_of(key), ())

    def _read_backups(self) -> None:
        for _, manifests in self._manifests(jobs.backup_keys(self._store, self._r)):
            self._found.in_progress |= contents.uploads(self._store, manifests)

    def _read_deleted(self) -> None:
        for _, record in trash.under(self._store, "/", self._r):
            self._found.of_deleted |= contents.uploads(self._store, [record.manifest])

    def _compare_marks(self) -> None:
        before = self._found.marks
        self._found.in_progress |= {u for u, now in self._marks().items() if now != before.get(u)}

    def _marks(self) -> dict[str, tuple[bytes, ...]]:
        readings = calls.read_all(self._store, self._list(keys.SHARED), self._r)
        return {key.removeprefix(keys.SHARED): reading.values for key, reading in readings}

    def _manifests(self, names: Iterable[str]) -> Iterator[tuple[str, list[Manifest]]]:
        """The manifests under each key, the newest first. Plain values are skipped."""
        for key, reading in calls.read_all(self._store, names, self._r):
            if manifests := among(reading.values):
                yield key, manifests

    def _list(self, prefix: str) -> Iterator[str]:
        return self._store.list(prefix, r=self._r)


def damaged(store: Store, paths: Iterable[str]) -> dict[str, list[str]]:
    """The missing chunks of those of `paths` that lack some and are not being replaced."""
    found = {}
    r = calls.replicas(store)
    for path, reading in calls.read_all(store, paths, r):
        missing = sharing.missing_chunks(store, among(reading.values[:1]), r)
        if missing and store.get(path, r=r).value == reading.value:
            found[path] = sorted(missing)
    return found
