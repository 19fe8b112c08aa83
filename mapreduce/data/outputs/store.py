"""Output to a folder in the store. The token of a part is its manifest; the commit publishes it."""

import contextlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

import msgspec

import mapreduce.data.outputs.appends as appends
from dynamo import files
from dynamo.errors import UNDECODABLE, DynamoError, NotAFolder
from dynamo.files import Manifest, paths
from dynamo.files.catalog import calls, contents
from dynamo.store import Store
from mapreduce.data.locations import PUBLISHING, SUCCESS
from mapreduce.data.outputs.contract import Output, as_json
from mapreduce.data.outputs.file_list import FILES
from mapreduce.data.outputs.home import Home
from mapreduce.data.outputs.parts import (
    Choice,
    Part,
    final_name,
    is_main,
    is_part,
    made_by_commit,
    tag_for,
)
from mapreduce.data.outputs.store_backup import StoreBackup
from mapreduce.data.parallel import in_parallel
from mapreduce.errors import JobError, OutputExists


class StoreOutput(Output):
    """An output folder in the store.

    Chunks are labelled with `run`, so that `sweep` can find them all. The commit records
    `owner` as the writer of the files.
    """

    def __init__(self, store: Store, path: str, run: str = "", owner: str = "") -> None:
        self._store = store
        self._owner = owner
        self._run = run
        self._folder = path.rstrip("/")
        if not path.startswith("/"):
            raise JobError(
                f"the output {path!r} can't name a file in the store, whose paths begin with /; to "
                "write to a folder that all workers share with you, give file:///ITS/ABSOLUTE/PATH"
            )
        files.check_path(self._folder)

    def __str__(self) -> str:
        return self._folder

    def check_absent(self) -> None:
        existing: list[object] = []
        in_parallel(
            lambda: existing.extend(self._store.get(self._folder).values),
            lambda: existing.extend(self._store.list(self._folder + "/", limit=2)),
            self.check_writable,
        )
        if any(path != self._path(paths.MARKER) for path in existing):
            raise OutputExists(self._folder)

    def check_writable(self) -> None:
        try:
            paths.check_folders(self._store, paths.parents(self._folder))
        except NotAFolder as error:
            raise JobError(f"the output {self} can't be written: {error}") from None

    def entries(self) -> list[str]:
        is_file = bool(self._store.get(self._folder).values)
        return [self._folder] if is_file else self.names()

    def open(self, name: str, attempt: str) -> "StorePartWriter":
        return StorePartWriter(self._store, name, self._run, self.home)

    def commit(self, parts: Sequence[Part], summary: Mapping[str, Any], merged: str = "") -> None:
        """Publish the parts' manifests under their final paths, then write `_SUCCESS`.

        All files get the timestamp of `_SUCCESS`, which shows that they belong to one commit.
        """
        success = self._find_or_make_success(summary)
        manifests = {part.name: manifest_of(part) for part in parts}
        with contextlib.ExitStack() as stack:
            if merged:
                main = [manifests.pop(name) for name in list(manifests) if is_main(name)]
                manifests[merged] = stack.enter_context(files.concatenated(self._store, main))
            # The folder has no older output by now. If another master has begun this commit, all
            # files are put again, so that its puts lose if they arrive later.
            visible = self._as_published(manifests, success)
            self.mark(PUBLISHING, appends.marker(summary))
            if self.file_list:
                listing = files.of_small_file(self.file_list, self._owner)
                listing = msgspec.structs.replace(listing, modified_at=success.modified_at)
                files.publish_new(self._store, {self._path(FILES): listing})
            files.publish_new(self._store, visible)
        files.publish_new(self._store, {self._path(SUCCESS): success})
        self.unmark()

    def commit_intermediate(self, parts: Sequence[Part], summary: Mapping[str, Any]) -> None:
        """Publish the parts and `_SUCCESS` in one batch, without a marker.

        The batch is not atomic, so here `_SUCCESS` does not prove that the parts are complete. The
        run goes by the step's stored result instead. A leader that finds no result puts every file
        again, so that a former leader's puts lose if they arrive later.
        """
        success = files.of_small_file(as_json(summary), self._owner)
        visible = self._as_published({part.name: manifest_of(part) for part in parts}, success)
        files.publish_new(self._store, visible | {self._path(SUCCESS): success})

    def _as_published(
        self, manifests: Mapping[str, Manifest], success: Manifest
    ) -> dict[str, Manifest]:
        """Return the manifests by path, with the job's owner and the timestamp of `success`."""
        return {
            self._path(name): msgspec.structs.replace(
                manifest, modified_at=success.modified_at, writer=self._owner
            )
            for name, manifest in manifests.items()
        }

    def mark(self, name: str = PUBLISHING, content: bytes = b"") -> None:
        files.publish_new(self._store, {self._path(name): files.of_small_file(content)})

    def unmark(self, name: str = PUBLISHING) -> None:
        """Delete a marker without a context, so a former leader's late put can't revive it."""
        self._store.delete(self._path(name))

    def _find_or_make_success(self, summary: Mapping[str, Any]) -> Manifest:
        """Return the manifest of `_SUCCESS` from an earlier try of this commit, or a new one."""
        existing = self.summary()
        if existing is not None and existing.get("job") != summary.get("job"):
            raise OutputExists(self._folder)  # another job committed here while this one ran
        if existing is not None and as_json(existing) == as_json(summary):
            return files.stat(self._store, self._path(SUCCESS))
        return files.of_small_file(as_json(summary), self._owner)

    def retract(self, late: Iterable[str] = (), merged: str | None = None) -> None:
        """Remove the files of an unfinished commit.

        Deleting without a context also overrides a former leader's puts that arrive later.
        """
        self._store.delete(self._path(SUCCESS))
        for name in self.written_by_commit(merged):
            self.remove(name)
        self._store.multi_delete(map(self._path, map(final_name, late)))
        self.unmark()

    def recover(self, run: str, late: Iterable[str] = (), is_new: Choice = is_part) -> None:
        self._backup(run).renew_success()
        super().recover(run, late, is_new)

    def has_backup(self, run: str) -> bool:
        return self._backup(run).is_complete()

    def back_up(self, run: str, old: Sequence[str] | None = None, merged: str = "") -> None:
        names = self.made() if old is None else made_by_commit(old)
        self._backup(run).take(names, merged, lambda: self.is_replaced_by(run))

    def restore_backup(self, run: str, late: Iterable[str] = (), is_new: Choice = is_part) -> None:
        coming = map(final_name, made_by_commit(late, is_new))
        backup = self._backup(run)
        backup.restore({*self.written_by_commit(backup.new_merged_name(), is_new), *coming})

    def drop_backup(self, run: str) -> None:
        self._backup(run).drop()

    def _backup(self, run: str) -> StoreBackup:
        """Return the backup that `run` makes of this folder."""
        # In a table update, `run` may come from `_UPDATE`, which users can write. Including the
        # folder's hash keeps a forged id from reaching another folder's backup.
        backup_id = f"{run}.{tag_for(self._folder)}" if self.update else run
        return StoreBackup(self._store, self._folder, backup_id)

    def remove(self, name: str) -> None:
        files.remove(self._store, self._path(name), purge=True)

    def read_part(self, part: Part) -> Iterator[bytes]:
        manifest = manifest_of(part)
        return files.read_range(self._store, manifest, 0, manifest.size_bytes)

    def discard(self, part: Part) -> None:
        files.discard(self._store, manifest_of(part))

    def abandon(self) -> None:
        """Do nothing: `discard` deletes known parts, and `sweep` finds unreported ones."""

    def files(self) -> dict[str, int]:
        # Files that have gone since the listing, such as the markers of a commit, are left out.
        readings = calls.read_all(self._store, map(self._path, self.names()))
        return {self._name(path): files.newest(path, r).size_bytes for path, r in readings}

    def read(self, name: str) -> Iterator[bytes]:
        return files.read(self._store, self._path(name))

    def _read_success(self) -> bytes | None:
        path = self._path(SUCCESS)
        reading = self._store.get(path)
        if not reading.values:
            return None
        manifest = files.newest(path, reading)
        return b"".join(files.read_range(self._store, manifest, 0, manifest.size_bytes))

    def exists(self, name: str) -> bool:
        return bool(self._store.get(self._path(name)).values)

    def names(self) -> list[str]:
        return sorted(map(self._name, self._store.list(self._folder + "/")))

    def _existing(self, names: Iterable[str]) -> set[str]:
        # Unlike a listing, reading the paths does not involve every node.
        return {self._name(path) for path, _ in calls.read_all(self._store, map(self._path, names))}

    def _name(self, path: str) -> str:
        return path.removeprefix(self._folder + "/")

    def _path(self, name: str) -> str:
        return f"{self._folder}/{name}"


class StorePartWriter:
    """Uploads a part's chunks to the store. The part has no path until the commit."""

    def __init__(self, store: Store, name: str, run: str, home: Home) -> None:
        self._name = name
        self._home = home
        self._writer = files.Writer(store, owner=run, homes=home.nodes)
        self._records = 0

    def write(self, data: bytes, records: int) -> None:
        self._writer.write(data)
        self._home.written_bytes += len(data)
        self._records += records

    def close(self) -> Part:
        manifest = self._writer.close()
        token = msgspec.msgpack.encode(manifest)
        return Part(self._name, token, manifest.size_bytes, self._records)

    def abort(self) -> None:
        with contextlib.suppress(DynamoError):
            self._writer.abort()


def sweep(store: Store, run: str, kept: Iterable[Manifest]) -> None:
    """Delete all chunks written for `run`, except those of the files `kept`.

    Call it after the end of the run. It finds parts of killed workers, which were never
    reported. Parts that somebody has copied or moved are left to the collector.
    """
    unused = set(files.chunks_of(store, run))
    if unused:
        unused.difference_update(contents.chunk_keys(store, kept))
    files.free(store, unused)


def is_written_for(part: Part, run: str) -> bool:
    """Return whether all of a part's chunks were written for `run`.

    If so, publishing or deleting the part can't affect other data.
    """
    try:
        keys = manifest_of(part).chunk_keys
    except UNDECODABLE:
        return False
    return all(key.startswith(files.chunks_prefix(run)) for key in keys)


def has_chunks(part: Part) -> bool:
    """Return False if a part is so small that its content is embedded in its manifest."""
    return bool(manifest_of(part).chunk_keys)


def manifest_of(part: Part) -> Manifest:
    return msgspec.msgpack.decode(part.token, type=Manifest)
