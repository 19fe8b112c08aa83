"""The files that `put` uploads, and downloads of files, several in parallel."""

import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO
from uuid import uuid4

import click
import msgspec

from dynamo import files
from dynamo.cli.views import show
from dynamo.errors import FileMissing, RequestError
from dynamo.files import Manifest, Progress
from dynamo.files.paths import check_downloadable
from dynamo.files.publishing import outdated_successes, successes_last
from dynamo.files.smallfiles import in_batches, read_many
from dynamo.store import Store
from mapreduce.data.inputs import publishing
from mapreduce.data.locations import PUBLISHING
from mapreduce.runners.cluster.transfers import Upload, blocks_of, outlasting, transfer


class Download(msgspec.Struct, frozen=True):
    """One file of the store and the local file to write."""

    path: str
    manifest: Manifest
    target: Path


# Up ----------------------------------------------------------------------------------------------


def plan_uploads(sources: Sequence[str], target: str, *, recursive: bool) -> list[Upload]:
    """The files that `put` will store, all checked before the first is stored.

    One file goes to `target` itself, or into it if `target` ends with /. The contents of one
    folder go into `target`; of several files and folders each keeps its name there.
    """
    uploads: list[Upload] = []
    inside = len(sources) > 1 or target.endswith("/")
    for source in map(Path, sources):
        folder = target.rstrip("/")
        if source.is_dir():
            if not recursive:
                raise RequestError(f"{source} is a folder; store all in it with `dynamo put -r`")
            uploads += _folder(source, f"{folder}/{source.name}" if len(sources) > 1 else folder)
        elif source.is_file():
            uploads.append(_upload(source, f"{folder}/{source.name}" if inside else target))
        else:
            raise RequestError(f"no such file or folder: {source}")
    _check(uploads)
    return uploads


def _folder(source: Path, target: str, above: tuple[Path, ...] = ()) -> Iterator[Upload]:
    """The files in a folder, through links too. `above` has the real folders that lead to it."""
    real = source.resolve()
    if any(folder.is_relative_to(real) for folder in above):
        click.echo(f"warning: skipped {source}, a link to a folder that contains it", err=True)
        return
    for path in sorted(source.iterdir()):
        if path.is_file():
            yield _upload(path, f"{target}/{path.name}")
        elif path.is_dir():
            yield from _folder(path, f"{target}/{path.name}", (*above, real))
        else:
            click.echo(f"warning: skipped {path}, which is neither a file nor a folder", err=True)


def _upload(source: Path, path: str) -> Upload:
    files.check_path(path)
    return Upload(source, path, source.stat().st_size)


def _check(uploads: Sequence[Upload]) -> None:
    sources: dict[str, Path] = {}
    for one in uploads:
        if (other := sources.setdefault(one.path, one.source)) != one.source:
            raise RequestError(f"{other} and {one.source} would both become {one.path}")
        if not os.access(one.source, os.R_OK):
            raise RequestError(f"{one.source} can't be read: check its permissions")


# Down --------------------------------------------------------------------------------------------


def plan_downloads(store: Store, folder: str, target: Path) -> list[Download]:
    """All files in `folder`, each with its local path below `target`."""
    paths = _published_paths(store, folder)
    if not paths:
        raise FileMissing(folder)
    check_downloadable(paths)
    base = folder.rstrip("/")
    manifests = files.stat_many(store, paths)
    if paths != [base] and publishing.parts_among(paths):
        publishing.check_same(folder, paths, _published_paths(store, folder))
    return [
        Download(path, manifest, target / (path[len(base) + 1 :] or Path(path).name))
        for path, manifest in manifests.items()
    ]


def _published_paths(store: Store, folder: str) -> list[str]:
    """The paths in `folder`. Raises `JobError` if a job is publishing its output there."""
    paths, base = files.paths_under(store, folder), folder.rstrip("/")
    publishing.check_listing(base, [path[len(base) + 1 :] for path in paths])
    publishing.check_above(base, lambda path: bool(store.get(path).values))
    return [path for path in paths if path == base or Path(path).name != PUBLISHING]


def download(store: Store, downloads: Sequence[Download]) -> None:
    """Download all files, with a progress bar. Each appears only when complete, `_SUCCESS` last."""
    title = f"{show.number_of(len(downloads), 'file')} down"
    for outdated in outdated_successes(str(one.target) for one in downloads):
        Path(outdated).unlink(missing_ok=True)
    others, successes = successes_last(downloads, lambda one: one.path)
    for group, is_shown in ((others, True), (successes, False)):
        total = sum(one.manifest.size_bytes for one in group)
        batches = in_batches(group, lambda one: one.manifest.size_bytes)
        transfer(title, total, lambda some, report: _fetch(store, some, report), batches, is_shown)


def _fetch(store: Store, batch: Sequence[Download], report: Progress) -> None:
    for one in batch:
        one.target.parent.mkdir(parents=True, exist_ok=True)
    if len(batch) == 1:
        with appearing(batch[0].target) as file:
            copy_to(store, batch[0].manifest, file, report)
        return
    manifests = {one.path: one.manifest for one in batch}
    contents = outlasting(lambda: read_many(store, manifests), report)
    for one in batch:
        with appearing(one.target) as file:
            file.write(contents[one.path])
        report(one.manifest.size_bytes)


@contextmanager
def appearing(target: Path) -> Iterator[BinaryIO]:
    """A file that appears at `target` when the block ends without an error."""
    partial = target.with_name(f".{target.name[:50]}.{uuid4().hex[:8]}")  # within 255 bytes
    try:
        file = partial.open("wb")
    except OSError as error:
        raise RequestError(f"{target} can't be written: {error.strerror}") from None
    try:
        with file:
            yield file
        partial.replace(target)
    finally:
        partial.unlink(missing_ok=True)


def copy_to(
    store: Store, manifest: Manifest, target: BinaryIO, progress: Progress = lambda moved: None
) -> None:
    for block in blocks_of(store, manifest, progress):
        target.write(block)
