"""`dynamo delete` for files, and `dynamo undelete`."""

import sys
from collections.abc import Mapping
from contextlib import suppress

import click

from dynamo import files, paths
from dynamo.catalog import calls, moves, naming, trash
from dynamo.cli.options import config_option, json_option, open_store
from dynamo.cli.store.file_counter import counting
from dynamo.cli.views import show
from dynamo.config import ClusterConfig
from dynamo.errors import FileMissing, IsAFolder, RequestError
from dynamo.manifest import among
from dynamo.store import Reading, Store
from mapreduce.terminal import safe_name

Versions = Mapping[str, list[tuple[str, trash.Deleted]]]


def delete_files(
    config: ClusterConfig, path: str, *, recursive: bool, purge: bool, ask: bool
) -> None:
    """Delete the file `path`, or if `recursive` all files in that folder too."""
    with open_store(config) as store:
        names = files.paths_under(store, path) if recursive else [path]
        found = dict(calls.read_all(store, names))
        readings = {name: one for name, one in found.items() if among(one.values)}
        kept = trash.under(store, path) if purge else ()
        older = [(key, record) for key, record in kept if recursive or record.path == path]
        if not found and not older:
            raise _nothing_to_delete(store, path)
        size_bytes = sum(files.newest(name, one).size_bytes for name, one in readings.items())
        if recursive:
            what = f"{show.number_of(len(readings), 'file')}, {show.size(size_bytes)}"
            what += f", and {show.number_of(len(older), 'deleted file')}" if older else ""
            if ask and sys.stdin.isatty():
                way_back = " for good" if purge else ""
                question = f"Delete {safe_name(path)}{way_back} ({what})?"
                click.confirm(question, abort=True, err=True)
            _log(store, path, len(readings), size_bytes, purge)
        trash.drop(store, dict(older))
        purged = _delete(store, readings, purge)
    if recursive:
        click.echo(f"deleted {show.number_of(len(readings), 'file')}", err=True)
    if purged and not purge:
        lost = show.number_of(purged, "file")
        click.echo(f"warning: the disks are full, so {lost} can't be undeleted", err=True)
    for name in sorted(found.keys() - readings.keys()):
        files.manifests_in(name, found[name])  # it raises: a plain value is left alone


def _nothing_to_delete(store: Store, path: str) -> RequestError:
    if any(store.list(path.rstrip("/") + "/")):
        return IsAFolder(f"{path!r} is a folder: delete it with `dynamo delete -r`")
    return FileMissing(path)


def _log(store: Store, path: str, count: int, size_bytes: int, purge: bool) -> None:
    from dynamo.net.client import Client

    if isinstance(store, Client) and not store.log_deletion(path, count, size_bytes, purge):
        click.echo("warning: no node has logged this delete", err=True)


def _delete(store: Store, readings: Mapping[str, Reading], purge: bool) -> int:
    """Returns how many files were purged."""
    purged = 0
    with counting("deleted") as counter:
        counter.set_size(len(readings))
        for batch in calls.in_batches(readings):
            gone, failed = naming.remove(store, {p: readings[p] for p in batch}, purge=purge)
            calls.raise_failed("delete", batch, failed)
            purged += len(gone)
            counter.relative_update(len(batch))
    return purged


@click.command()
@click.argument("path")
@click.option("-l", "--list", "only_list", is_flag=True, help="Only show what can be restored.")
@click.option("--version", type=click.IntRange(min=1), default=1,
              help="Which version of each file; 1, the default, is the latest.")  # fmt: skip
@click.option("--replace", is_flag=True, help="In a folder, restore replaced files too.")
@click.option("-r", "--recursive", is_flag=True, hidden=True)
@json_option
@config_option
def undelete(
    path: str,
    only_list: bool,
    version: int,
    replace: bool,
    recursive: bool,
    as_json: bool,
    config: ClusterConfig,
) -> None:
    """Restore the deleted or replaced file PATH, or the deleted files of the folder PATH.

    They are kept for keep_deleted_s of cluster.ini, unless space runs out. A file that is at PATH
    now is replaced, and kept in turn.

    \b
    Examples:
      dynamo undelete --list /
      dynamo undelete /books
      dynamo undelete /books/emma.txt --version 2
    """
    paths.check_name(path)
    with open_store(config) as store:
        found = trash.versions(store, path)
        if only_list:
            _list_deleted(found, as_json)
            return
        chosen = _chosen(found, path, version)
        taken = dict(calls.read_all(store, chosen)).keys() - {path}
        left = set() if replace else taken
        restored = [name for name in chosen if name not in left]
        paths.check_writable(store, restored)
        with counting("restored") as counter:
            counter.set_size(len(restored))
            moves.undelete(store, [chosen[name] for name in restored], counter.relative_update)
    if as_json:
        show.answer(as_json, {"restored": restored, "left": sorted(left)}, ())
    click.echo(counter, err=True)
    if left:
        newer = show.number_of(len(left), "path")
        click.echo(f"left {newer} with a newer file; --replace restores those too", err=True)


def _chosen(found: Versions, path: str, version: int) -> dict[str, tuple[str, trash.Deleted]]:
    """The wanted version of each path. A name that was a file and a folder is what it was last."""
    if not found:
        raise RequestError(
            f"no deleted file is kept of {path!r}; `dynamo undelete --list /` shows all. They are "
            "dropped after keep_deleted_s, and when space runs out"
        )
    chosen: dict[str, tuple[str, trash.Deleted]] = {}
    folders: set[str] = set()
    for name in sorted(found, key=lambda name: -found[name][0][1].deleted_at):
        above = set(paths.parents(name))
        if name not in folders and chosen.keys().isdisjoint(above):
            with suppress(IndexError):
                chosen[name] = found[name][version - 1]
                folders |= above
    if not chosen:
        raise RequestError(f"no version {version} is kept of {path!r}; --list shows the versions")
    return dict(sorted(chosen.items()))


def _list_deleted(found: Versions, as_json: bool) -> None:
    entries = [
        {
            "path": record.path,
            "version": number,
            "size_bytes": record.manifest.size_bytes,
            "deleted_at": record.deleted_at,
        }
        for records in found.values()
        for number, (_, record) in enumerate(records, start=1)
    ]
    cells: show.Cells = {
        "size": lambda entry: show.size(entry["size_bytes"]),
        "deleted": lambda entry: show.moment(entry["deleted_at"]),
        "version": lambda entry: entry["version"],
        "path": lambda entry: entry["path"],
    }
    show.answer(as_json, entries, [show.table(cells, entries) if entries else "no deleted files"])
