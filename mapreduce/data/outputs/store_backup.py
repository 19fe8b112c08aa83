"""Keeps an old output of the store while a commit replaces it: see `Output.replace`.

    job:RUN.backup:NAME     the manifest of the old file NAME; its chunks stay where they are
    job:RUN.backup:         marks the backup as complete, and names the new merged file, if any

No old file leaves the folder before the backup is complete.
"""

import functools
from collections.abc import Callable, Collection, Iterable, Mapping

from dynamo import files
from dynamo.files.catalog import naming, sharing, trash
from dynamo.files.catalog.calls import raise_failed
from dynamo.files.manifest import manifests_among
from dynamo.store import Reading, Store
from mapreduce.data.locations import SUCCESS
from mapreduce.data.outputs.file_list import FILES
from mapreduce.data.outputs.ownership import decode_merged, encode_merged
from mapreduce.data.parallel import in_parallel


class StoreBackup:
    """The backup that `run` makes of `folder`. Every method can be repeated after a failure."""

    def __init__(self, store: Store, folder: str, run: str) -> None:
        self._store = store
        self._folder = f"{folder}/"
        self._prefix = f"job:{run}.backup:"

    def is_complete(self) -> bool:
        return bool(self._store.get(self._prefix).values)

    def new_merged_name(self) -> str | None:
        """Return the argument `merged` of `take`, or None if it is not recorded."""
        return decode_merged(max(self._store.get(self._prefix).values, default=b""))

    def take(self, names: Iterable[str], merged: str, is_replaced: Callable[[], bool]) -> None:
        """Move the files `names` to the backup, except any that this run has published."""
        visible = self._read(self._folder, names)
        # Check after the read, so that a master that was paused can't back up the new files.
        if not self.is_complete() and not is_replaced():
            self._store.multi_put({self._prefix + n: r.values[0] for n, r in visible.items()})
            self._store.put(self._prefix, encode_merged(merged))
        saved = self._read(self._prefix, visible)
        self._unlink({n: visible[n] for n, r in saved.items() if r.value in visible[n].values})

    def restore(self, names: Collection[str]) -> None:
        """Delete the files `names` and restore the backed-up files, `_SUCCESS` last.

        The deletes have no context, so they override a former leader's delayed puts.
        """
        saved = {self._folder + name: r.values[0] for name, r in self._saved().items()}
        if self.is_complete():
            self._store.delete(self._folder + SUCCESS)
            self._store.multi_delete(self._folder + name for name in names if name != FILES)
            if FILES in names:
                self._store.delete(self._folder + FILES)
            success = saved.pop(self._folder + SUCCESS, None)
            self._store.multi_put(saved)
            if success is not None:
                self._store.put(self._folder + SUCCESS, success)
            files.Changes.note()

    def renew_success(self) -> None:
        """Rewrite the old `_SUCCESS`, if present, so that a delayed delete can't remove it.

        Deleting `_SUCCESS` is a former leader's first step after completing the backup.
        """
        saved = self._store.get(self._prefix + SUCCESS).value
        if saved is not None and saved == self._store.get(self._folder + SUCCESS).value:
            self._store.put(self._folder + SUCCESS, saved)

    def drop(self) -> None:
        """Delete the backup, moving the files that were not restored to the trash.

        On a full store these files are deleted permanently, as with `dynamo delete`.
        """
        saved = self._saved()
        visible = self._read(self._folder, saved)
        back = {name for name, r in visible.items() if saved[name].value in r.values}
        # The collector scans paths before backups, so it could miss a file that moved from the
        # backup to its path. Marking the restored files protects their chunks.
        sharing.mark(
            self._store, (file for name in back for file in manifests_among(saved[name].values))
        )
        old = {
            self._folder + name: manifests_among(saved[name].values)
            for name in saved
            if name not in back
        }
        # Use the commit's time as the deletion time, so every leader writes the same records.
        new = manifests_among(visible[SUCCESS].values) if SUCCESS in visible.keys() - back else []
        records, failed = trash.keep(self._store, old, new[0].modified_at if new else 0.0)
        raise_failed("delete", old, {p: e for p, e in failed.items() if not naming.is_full(e)})
        self._store.delete(self._prefix)
        self._store.multi_delete(self._prefix + name for name in saved)
        trash.settle(self._store, records, old)

    def _saved(self) -> dict[str, Reading]:
        names = (key.removeprefix(self._prefix) for key in self._store.list(self._prefix))
        return self._read(self._prefix, filter(None, names))

    def _read(self, prefix: str, names: Iterable[str]) -> dict[str, Reading]:
        readings = self._store.multi_get([prefix + name for name in names])
        return {key.removeprefix(prefix): r for key, r in readings.items() if r.values}

    def _unlink(self, visible: Mapping[str, Reading]) -> None:
        """Delete the given manifests, `_SUCCESS` first, keeping newer versions and all chunks."""
        deletes = {
            name: functools.partial(self._store.delete, self._folder + name, context=r.context)
            for name, r in visible.items()
        }
        if SUCCESS in deletes:
            deletes.pop(SUCCESS)()
        delete_list = deletes.pop(FILES, lambda: None)
        if deletes:
            in_parallel(*deletes.values())
        delete_list()
