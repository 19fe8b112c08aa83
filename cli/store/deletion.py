"""`dynamo delete` for files, and `dynamo undelete`.

For a folder, `undelete` restores the most recently deleted file, and the other deleted files that
existed at the same time. It assumes that each file was in the folder from its modification time
until it was deleted. Moving a file does not change its modification time. So a file that was
written on Monday and moved into the folder on Friday is treated as if it had been there since
Monday, unless a recursive delete in between shows otherwise.
"""

import shlex
import sys
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import chain

import click
from msgspec import structs

from dynamo import files
from dynamo.cli.common_options import json_option
from dynamo.cli.options import config_option, open_store
from dynamo.cli.store.file_counter import counting
from dynamo.cli.store.undelete_selection import Kept, Restoration, Versions, is_success, restoration
from dynamo.cli.store.undelete_tables import table_of
from dynamo.cli.views import node_view, show
from dynamo.config import ClusterConfig
from dynamo.errors import DynamoError, FileMissing, IsAFolder, RequestError
from dynamo.files import paths
from dynamo.files.catalog import calls, keys, moves, naming, trash
from dynamo.files.catalog.folders import check as check_rules
from dynamo.files.catalog.spool import ByPath, Spool, batches_of
from dynamo.files.manifest import Manifest, manifests_among
from dynamo.files.outputs import successes_first
from dynamo.store import Reading, Store
from dynamo.values.wording import listed
from mapreduce.data.locations import SUCCESS
from mapreduce.terminal import safe_name

EARLIER_S = 10.0
NAMES_SHOWN = 10
_PLAIN_VALUE = Manifest(0, 0.0, ())
"""A placeholder manifest for a path that holds a plain value instead of a file."""


def delete_files(
    config: ClusterConfig, path: str, *, recursive: bool, purge: bool, ask: bool
) -> None:
    """Delete the file `path`, or if `recursive` all files in that folder too."""
    with open_store(config) as store:
        plain: dict[str, Reading] = {}
        readings = Spool(_files_at(store, path, recursive, plain))
        kept = trash.records_under(store, path) if purge else ()
        older = Spool((key, record) for key, record in kept if recursive or record.path == path)
        if not (readings or older or plain):
            raise _nothing_to_delete(store, path)
        for names in calls.in_batches(
            chain(readings, (record.path for _, record in older.items()))
        ):
            check_rules(store, names, adding=False)
        size_bytes = sum(
            files.newest(name, reading).size_bytes for name, reading in readings.items()
        )
        if recursive:
            what = f"{show.number_of(len(readings), 'file')}, {show.size(size_bytes)}"
            what += f", and {show.number_of(len(older), 'deleted file')}" if older else ""
            if ask and sys.stdin.isatty():
                way_back = " for good" if purge else ""
                question = f"Delete {safe_name(path)}{way_back} ({what})?"
                click.confirm(question, abort=True, err=True)
            _log(store, path, len(readings), size_bytes, purge)
        for records in batches_of(older):
            trash.drop(store, records)
        purged = _delete(store, readings, purge, [path] if recursive else [])
        if purge:
            live = (
                file for _, reading in readings.items() for file in manifests_among(reading.values)
            )
            _report_kept_space(
                store, config, chain(live, (record.manifest for _, record in older.items()))
            )
    if recursive:
        click.echo(f"deleted {show.number_of(len(readings), 'file')}", err=True)
    if purged and not purge:
        lost = show.number_of(purged, "file")
        click.echo(f"warning: the disks are full, so {lost} can't be undeleted", err=True)
    for name, reading in plain.items():
        files.manifests_in(name, reading)  # raises, to report the plain value that was skipped


def _files_at(
    store: Store, path: str, recursive: bool, plain: dict[str, Reading]
) -> Iterator[tuple[str, Reading]]:
    """Yield the files to delete. The first path that holds a plain value is put into `plain`."""
    folder = path.rstrip("/")
    names = chain(filter(None, [folder]), store.list(folder + "/")) if recursive else [path]
    for name, reading in calls.read_all(store, names):
        if manifests_among(reading.values):
            yield name, reading
        elif not plain:
            plain[name] = reading


def _report_kept_space(store: Store, config: ClusterConfig, purged: Iterable[Manifest]) -> None:
    """Warn if purged files have chunks marked as shared, which only the collector can free."""
    with suppress(DynamoError):  # the purge itself has succeeded
        size_bytes = 0
        for batch in calls.in_batches(purged):
            markers = sorted(keys.SHARED + upload for upload in keys.uploads_in(batch))
            marked = {key.removeprefix(keys.SHARED) for key, _ in calls.read_all(store, markers)}
            size_bytes += sum(file.size_bytes for file in batch if keys.uploads_in([file]) & marked)
        if not size_bytes:
            return
        silent = node_view.silent(node_view.statuses(store, config))
        waits = f" It needs all nodes, and waits for {listed(silent)}." if silent else ""
        click.echo(
            f"warning: {show.size(size_bytes)} are not free yet. If a file was moved, copied, or "
            "in a folder with an owner, a background process (the collector) frees its space "
            "once no copy is left." + waits,
            err=True,
        )


def _nothing_to_delete(store: Store, path: str) -> RequestError:
    if any(store.list(path.rstrip("/") + "/", limit=1)):
        return IsAFolder(f"{path!r} is a folder: delete it with `dynamo delete -r`")
    return FileMissing(path)


def _log(store: Store, path: str, count: int, size_bytes: int, purge: bool) -> None:
    from dynamo.net.client import Client

    if isinstance(store, Client) and not store._log_deletion(path, count, size_bytes, purge):
        click.echo("warning: no node has logged this delete", err=True)


def _delete(store: Store, readings: ByPath[Reading], purge: bool, folders: list[str]) -> int:
    """Delete files, and return how many were purged instead of being kept for `undelete`.

    All files get the same deletion time, so that `undelete` restores them together.
    """
    purged = 0
    checksums = trash.checksums_of(folders, readings.items())
    now = time.time()
    with counting("deleted") as counter:
        counter.set_size(len(readings))
        for batch in chain.from_iterable(map(batches_of, successes_first(readings))):
            gone, failed = naming.remove(
                store, batch, purge=purge, deleted_at=now, checksums=checksums
            )
            calls.raise_failed("delete", batch, failed)
            purged += len(gone)
            counter.relative_update(len(batch))
    return purged


@click.command()
@click.argument("path")
@click.option("-l", "--list", "only_list", is_flag=True, help="Only show what can be restored.")
@click.option("--version", type=click.IntRange(min=1),
              help="The version of PATH to restore; 1, the default, is the latest.")  # fmt: skip
@click.option("--replace", is_flag=True,
              help="For a folder: also restore files and job outputs that newer ones have "
                   "replaced.")  # fmt: skip
@click.option("-r", "--recursive", is_flag=True, hidden=True)
@json_option
@config_option
def undelete(
    path: str,
    only_list: bool,
    version: int | None,
    replace: bool,
    recursive: bool,
    as_json: bool,
    config: ClusterConfig,
) -> None:
    """Restore the deleted or replaced file PATH, or the deleted files of the folder PATH.

    Deleted files are kept until `keep_deleted_s` (in cluster.ini) has passed or space runs out. If
    a file exists at PATH, it is replaced, and you can undelete it later.

    For a folder, the command restores the files that existed together before the last delete. It
    never mixes files from different runs in a job's output or in a partition of a table.

    \b
    Examples:
      dynamo undelete --list /
      dynamo undelete /books
      dynamo undelete /books/emma.txt --version 2
    """
    paths.check_name(path)
    with open_store(config) as store:
        versions = trash.versions(store, path)
        if only_list:
            _list_deleted(versions, as_json)
            return
        plan = _restoration(store, versions, path, version or 1, replace)
        if plan.is_ambiguous and not version:
            raise _ambiguity(path, replace)
        restored = [record.path for _, record in plan.restored]
        check_rules(store, restored)
        paths.check_writable(store, restored)
        replaced = list(dict(calls.read_all(store, restored))) if replace else []
        _remove_outputs(store, plan.removed)
        records = _renewed(plan)
        with counting("restored") as counter:
            counter.set_size(len(restored))
            for is_last in False, True:  # `_SUCCESS` must appear after all its parts
                batch = [kept for kept in records if is_success(kept[1].path) == is_last]
                moves.undelete(store, batch, counter.relative_update)
    removed = sorted(set(plan.removed).difference(restored))
    if as_json:
        answer = {"left": plan.left, "earlier": plan.earlier, "removed": removed}
        show.answer(as_json, {"restored": restored, **answer}, ())
    click.echo(counter, err=True)
    for names, unit, note in (
        (replaced, "file", "replaced {} in the folder; another `undelete --replace` undoes this"),
        (removed, "file", "deleted {} of another run from the output; `undelete` can restore them"),
        (plan.left, "path", "skipped {} with a newer file or output; --replace restores those too"),
        (plan.earlier, "file", "skipped {} from other versions of the folder; --list shows them"),
    ):
        if names:
            click.echo(note.format(show.number_of(len(names), unit)), err=True)
    _name_earlier(plan)


def _ambiguity(path: str, replace: bool) -> RequestError:
    command = shlex.join(["dynamo", "undelete", path, *["--replace"] * replace])
    return RequestError(
        f"nothing was restored: the last deletes in {path!r} may have removed two versions of a "
        f"folder. `{command} --version 1` restores the later files, and `--version 2` the earlier "
        "files. If they belong together, restore version 1 twice"
    )


def _renewed(plan: Restoration) -> list[Kept]:
    """Return the records to restore, with the current time on the files in `plan.renewed`."""
    now = time.time()

    def renew(record: trash.Deleted) -> trash.Deleted:
        return structs.replace(record, manifest=structs.replace(record.manifest, modified_at=now))

    return [
        (key, renew(file) if file.path in plan.renewed else file) for key, file in plan.restored
    ]


def _name_earlier(plan: Restoration) -> None:
    """Warn about restored files that were deleted well before the rest, perhaps on purpose."""
    last_at = max((record.deleted_at for _, record in plan.restored), default=0.0)
    names = [file.path for _, file in plan.restored if file.deleted_at < last_at - EARLIER_S]
    if names:
        more = f" and {len(names) - NAMES_SHOWN:,} more" * (len(names) > NAMES_SHOWN)
        click.echo(
            f"warning: restored {show.number_of(len(names), 'file')} deleted more than "
            f"{EARLIER_S:.0f} s before the last one, perhaps on purpose: "
            f"{', '.join(map(safe_name, names[:NAMES_SHOWN]))}{more}",
            err=True,
        )


def _restoration(
    store: Store, versions: Versions, path: str, version: int, replace: bool
) -> Restoration:
    """Plan what to restore. If `path` has been both a file and a folder, the later one wins."""
    if not versions:
        raise RequestError(
            f"no deleted file is kept at {path!r}; `dynamo undelete --list /` shows what can be "
            "restored. Deleted files are dropped after `keep_deleted_s` (in cluster.ini), or "
            "when space runs out"
        )
    if max(versions, key=lambda name: versions[name][0][1].deleted_at) == path:
        chosen = versions[path][version - 1 : version]
        plan = Restoration(chosen, [], [], []) if chosen else None
    else:
        inside = {name: kept for name, kept in versions.items() if name != path}
        plan = restoration(inside, _present(store, inside, path, replace), version, replace)
    if plan is None:
        raise RequestError(f"no version {version} of {path!r} is kept; --list shows the versions")
    return plan


def _present(store: Store, versions: Versions, path: str, replace: bool) -> dict[str, Manifest]:
    """Return the existing files that restoring the folder `path` could replace or mix with.

    These are the files at the same paths, or in the same job outputs or tables. With
    `replace`, an output that encloses `path` is not included.
    """
    folders = {folder for name in versions for folder in paths.parents(name)}
    markers = {f"{folder}/{SUCCESS}" for folder in folders}
    markers = {name for name in markers if not replace or paths.is_below(name, path.rstrip("/"))}
    outputs = (markers & versions.keys()) | dict(calls.read_all(store, sorted(markers))).keys()
    prefixes = {marker.removesuffix(SUCCESS) for marker in outputs}
    tables = set(map(table_of, versions)) - {""}
    prefixes |= {max(table, path.rstrip("/"), key=len) + "/" for table in tables}
    neighbours = (name for prefix in prefixes for name in store.list(prefix))
    readings = calls.read_all(store, sorted({*versions, *neighbours}))
    return {
        name: next(iter(manifests_among(reading.values)), _PLAIN_VALUE)
        for name, reading in readings
    }


def _remove_outputs(store: Store, names: list[str]) -> None:
    """Delete files of outputs, each `_SUCCESS` first."""
    readings = dict(calls.read_all(store, names))
    now = time.time()
    for is_first in True, False:
        for batch in calls.in_batches(name for name in readings if is_success(name) == is_first):
            _, failed = naming.remove(store, {p: readings[p] for p in batch}, deleted_at=now)
            calls.raise_failed("delete", batch, failed)


def _list_deleted(versions: Versions, as_json: bool) -> None:
    entries = [
        {
            "path": record.path,
            "version": number,
            "size_bytes": record.manifest.size_bytes,
            "deleted_at": record.deleted_at,
            "writer": record.manifest.writer or None,
        }
        for records in versions.values()
        for number, (_, record) in enumerate(records, start=1)
    ]
    cells: show.Cells = {
        "size": lambda entry: show.size(entry["size_bytes"]),
        "deleted": lambda entry: show.moment(entry["deleted_at"]),
        "version": lambda entry: entry["version"],
        "writer": lambda entry: entry["writer"],
        "path": lambda entry: entry["path"],
    }
    show.answer(as_json, entries, [show.table(cells, entries) if entries else "no deleted files"])
