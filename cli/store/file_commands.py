"""`dynamo mv`, `cp` and `du`.

When a job's output is moved, all of its files are copied to the target before any is deleted from
the source.
"""

import shlex
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from itertools import chain
from typing import Any

import click
from click.core import ParameterSource

from dynamo.cli.common_options import hide_s3_option, json_option
from dynamo.cli.options import config_option, open_store
from dynamo.cli.store.file_counter import FileCounter, counting
from dynamo.cli.views import show
from dynamo.config import ClusterConfig
from dynamo.errors import DynamoError, FileMissing, IsAFolder
from dynamo.file_system.core import DynamoFileSystem
from dynamo.file_system.selection import Pair, Selector
from dynamo.files import listing, paths
from dynamo.files.catalog import parts, trash
from dynamo.store import Store


class _Files(DynamoFileSystem):
    """The file system of an open store, with fsspec's rules except for patterns."""

    cachable = False

    def __init__(self, store: Store) -> None:
        super().__init__()
        self._open_store = store

    @property
    def store(self) -> Store:
        return self._open_store

    def _plan(self, selector: Selector, source: Any, target: Any) -> list[Pair]:
        return super()._plan(replace(selector, keeps_names=True), source, target)

    def matches(self, source: Any) -> dict[str, str]:
        """Return the fsspec type of each path that the patterns among the sources match."""
        selector = Selector(self, recursive=False, maxdepth=None)
        patterns = list(filter(selector.pattern, selector.paths(source)))
        return selector.select(patterns) if patterns else {}

    def _warn(self, text: str) -> None:
        click.echo(f"warning: {text}", err=True)


class _FilesWithoutS3(_Files):
    """A file system whose copies skip the S3 gateways' internal files, for --hide-s3."""

    def _plan(self, selector: Selector, source: Any, target: Any) -> list[Pair]:
        pairs = super()._plan(selector, source, target)
        return [pair for pair in pairs if not parts.is_of_gateway(pair.source)]


def _arguments(sources: Iterable[str], target: str) -> tuple[Any, Any]:
    """Return the source and target arguments for fsspec's `mv` and `copy`."""
    names = list(sources)
    for name in (*names, target):
        paths.check_name(name)
    if len(names) == 1:
        return names[0], target
    names = [name.rstrip("/") for name in names]
    return names, [f"{target.rstrip('/')}/{name.rpartition('/')[2]}" for name in names]


def _completing_arguments(fs: _Files, sources: Sequence[str], target: str) -> list[str]:
    """Return the arguments that complete a copy or move. Call this before anything is written.

    The same arguments would put a single folder inside its incomplete copy.
    """
    source, *others = sources
    if others or source.endswith("/") or not fs.isdir(source):
        return [*sources, target]
    if target.endswith("/") or fs.isdir(target):
        target = f"{target.rstrip('/')}/{source.rpartition('/')[2]}"
    return [f"{source}/", target]


def _check_folders(fs: _Files, source: str) -> None:
    """For a `cp` without -r, warn of the folders that are left out, or raise if that is all."""
    if fs.isdir(source):
        raise IsAFolder(f"{source!r} is a folder: copy it with `dynamo cp -r`")
    matches = fs.matches(source)
    if set(matches.values()) == {"directory"}:
        raise IsAFolder(f"{source!r} matches only folders: copy them with `dynamo cp -r`")
    entered = {folder for path in matches for folder in paths.parents(path)}  # as by **
    for path, kind in matches.items():
        if kind == "directory" and path not in entered:
            click.echo(f"warning: {path!r} is a folder, so it is left out without -r", err=True)


@contextmanager
def _resumable(verb: str, words: Sequence[str], hint: str = "") -> Iterator[FileCounter]:
    """Count files. If the block stops after it has begun to write, name the command `words`."""
    context = click.get_current_context()
    if context.get_parameter_source("config") is ParameterSource.COMMANDLINE:
        words = [*words, "--config", str(context.params["config"].path)]
    with counting(verb) as counter:
        try:
            yield counter
        except (KeyboardInterrupt, DynamoError) as error:
            if counter.total > 1:
                command = shlex.join(["dynamo", *words])
                error.add_note(f"some files may not be {verb} yet; finish with `{command}`{hint}")
            raise
    click.echo(counter, err=True)


@click.command()
@click.argument("sources", nargs=-1, required=True, metavar="SOURCE...")
@click.argument("target")
@click.option("-r", "--recursive", is_flag=True, hidden=True)
@config_option
def mv(sources: tuple[str, ...], target: str, recursive: bool, config: ClusterConfig) -> None:
    """Move or rename files and folders in the store. Their contents are not copied.

    SOURCE becomes TARGET, or goes into it if TARGET is a folder or ends with /. If SOURCE ends with
    /, the folder's contents are moved. The matches of a quoted pattern go into TARGET. Files at the
    target are replaced, except by a folder that is moved whole; `dynamo undelete` restores them.

    \b
    Examples:
      dynamo mv /books/emma.txt /books/austen/
      dynamo mv /out/wc /results/wc-monday
    """
    source, to = _arguments(sources, target)
    with open_store(config) as store:
        fs = _Files(store)
        words = ["mv", *_completing_arguments(fs, sources, target)]
        hint = ", without the sources that are gone" if len(sources) > 1 else ""
        with _resumable("moved", words, hint) as counter:
            fs.mv(source, to, recursive=True, callback=counter)


@click.command()
@click.argument("sources", nargs=-1, required=True, metavar="SOURCE...")
@click.argument("target")
@click.option("-r", "--recursive", is_flag=True, help="Copy folders and all files in them.")
@hide_s3_option
@config_option
def cp(
    sources: tuple[str, ...], target: str, recursive: bool, hide_s3: bool, config: ClusterConfig
) -> None:
    """Copy files in the store. A copy takes no space: it shares the contents of its source.

    SOURCE becomes TARGET, or goes into it if TARGET is a folder or ends with /. If SOURCE ends with
    /, the folder's contents are copied. The matches of a quoted pattern go into TARGET. Files at
    the target are replaced; `dynamo undelete` restores them.

    \b
    Examples:
      dynamo cp /books/emma.txt /books/emma-draft.txt
      dynamo cp -r /books /books-2024
    """
    source, to = _arguments(sources, target)
    with open_store(config) as store:
        fs = _FilesWithoutS3(store) if hide_s3 else _Files(store)
        for name in () if recursive else sources:
            _check_folders(fs, name)
        flags = ["-r"] * recursive + ["--hide-s3"] * hide_s3
        words = ["cp", *flags, *_completing_arguments(fs, sources, target)]
        with _resumable("copied", words) as counter:
            fs.copy(source, to, recursive=recursive, on_error="raise", callback=counter)


# du ----------------------------------------------------------------------------------------------


@click.command()
@click.argument("path", default="/")
@click.option("-s", "--summarize", is_flag=True, help="Show only the total.")
@click.option("--by-user", is_flag=True, help="Add up the files of each writer instead.")
@json_option
@config_option
def du(path: str, summarize: bool, by_user: bool, as_json: bool, config: ClusterConfig) -> None:
    """Show the size of each file and folder in PATH, their total, and the deleted files kept there.

    Sizes are measured before compression and replication, and a copied file is counted again.
    `dynamo status` shows the space on the disks.

    \b
    Examples:
      dynamo du
      dynamo du --by-user
      dynamo du -s /books --json
    """
    paths.check_name(path)
    folder = path.rstrip("/")
    with open_store(config) as store:
        itself = listing.summaries(store, [(folder, b"")] if folder else [], "none")
        summaries = chain(itself.items(), listing.described(store, folder + "/"))
        sizes = {name: (file.size_bytes, file.writer) for name, file in summaries if file}
        deleted = [record.manifest.size_bytes for _, record in trash.records_under(store, path)]
    if folder and not sizes and not deleted:
        raise FileMissing(path)
    groups: dict[str, list[int]] = {}
    for name, (size_bytes, writer) in () if summarize else sizes.items():
        groups.setdefault(writer if by_user else _child(folder, name), []).append(size_bytes)
    column = "writer" if by_user else "path"
    entries = [{column: name or None, **_total(group)} for name, group in groups.items()]
    if by_user:
        entries.sort(key=lambda entry: -entry["size_bytes"])
    total = _total([size_bytes for size_bytes, _ in sizes.values()])
    kept = _total(deleted)
    rows = [*entries, {column: "total", **total}]
    rows += [{column: "deleted, still kept", **kept}] if deleted else []
    cells: show.Cells = {
        "size": lambda row: show.size(row["size_bytes"]),
        "files": lambda row: f"{row['files']:,}",
        column: lambda row: row[column] or "(not known)",
    }
    value = {"path": path, **total, "entries": entries, "deleted": kept}
    show.answer(as_json, value, [show.table(cells, rows)])


def _total(sizes: list[int]) -> dict[str, Any]:
    return {"size_bytes": sum(sizes), "files": len(sizes)}


def _child(folder: str, path: str) -> str:
    """Return the direct child of `folder` that is or contains `path`."""
    slash = path.find("/", len(folder) + 1)
    return path if slash < 0 else path[: slash + 1]
