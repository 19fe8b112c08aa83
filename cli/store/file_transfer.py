"""Uploads and downloads of files, several in parallel."""

import hashlib
import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import FIRST_EXCEPTION, ThreadPoolExecutor, wait
from contextlib import contextmanager
from pathlib import Path
from threading import Event
from typing import BinaryIO, TypeVar
from uuid import uuid4

import click
import msgspec

from dynamo import files
from dynamo.cli.views import show
from dynamo.errors import BatchFailed, DynamoError, FileMissing, RequestError
from dynamo.files import Manifest, Progress
from dynamo.paths import check_downloadable, check_writable
from dynamo.smallfiles import in_batches, read_many, write_many
from dynamo.store import Store
from mapreduce.runners.bars import copy_bar

AT_ONCE = 32
"""Default parallelism of `for_each`, for actions that mostly wait for round trips."""
BATCHES_AT_ONCE = 4
"""Batches of small files, and large files, in flight; each takes some MiB of memory."""

Item = TypeVar("Item")


class Upload(msgspec.Struct, frozen=True):
    """One local file and the path it will have in the store."""

    source: Path
    path: str
    size_bytes: int


class Download(msgspec.Struct, frozen=True):
    """One file of the store and the local file to write."""

    path: str
    manifest: Manifest
    target: Path


def for_each(
    action: Callable[[Item], object],
    items: Iterable[Item],
    on_interrupt: Callable[[], object] = lambda: None,
    at_once: int = AT_ONCE,
) -> None:
    """Call `action` for all items, `at_once` in parallel. After the first error no more are
    started.

    Waits for running actions, also after Ctrl-C; `on_interrupt` can make them stop."""
    with ThreadPoolExecutor(at_once) as pool:
        futures = [pool.submit(action, item) for item in items]
        try:
            done, _ = wait(futures, return_when=FIRST_EXCEPTION)
            for future in done:
                future.result()
        except KeyboardInterrupt:
            on_interrupt()
            raise
        finally:
            pool.shutdown(wait=True, cancel_futures=True)


def transfer(
    title: str, total_bytes: int, action: Callable[[Item, Progress], object], items: Iterable[Item]
) -> None:
    """Call `action` for all items, a few in parallel, with a progress bar. Each call gets the
    function that reports how many bytes it has moved. After Ctrl-C that raises InterruptedError."""
    interrupted = Event()
    with copy_bar(title, total_bytes) as progress:

        def report(moved_bytes: int) -> None:
            if interrupted.is_set():
                raise InterruptedError
            progress(moved_bytes)

        for_each(lambda item: action(item, report), items, interrupted.set, BATCHES_AT_ONCE)


def digest(path: Path, progress: Progress = lambda read_bytes: None) -> str:
    computed = hashlib.sha256()
    with path.open("rb") as file:
        while block := file.read(files.CHUNK_BYTES):
            computed.update(block)
            progress(len(block))
    return computed.hexdigest()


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


def upload(store: Store, uploads: Sequence[Upload]) -> None:
    """Store all files, with a progress bar; small files are sent in batches.

    If some files can't be stored, the others are, and the error names the failed ones. After a
    batch of which no file could be stored, no more are sent: all remaining files fail with its
    error.
    """
    check_writable(store, [one.path for one in uploads])
    total = sum(one.size_bytes for one in uploads)
    done: set[str] = set()
    failed: dict[str, DynamoError] = {}
    fatal: list[DynamoError] = []

    def one(batch: Sequence[Upload], report: Progress) -> None:
        if fatal:
            failed.update({upload.path: fatal[0] for upload in batch})
            return
        try:
            done.update(_store(store, batch, report))
        except BatchFailed as error:
            done.update(error.done)
            failed.update(error.failed)
            if not error.done:
                fatal.extend(error.failed.values())

    batches = in_batches(uploads, lambda one: one.size_bytes)
    transfer(f"{show.number_of(len(uploads), 'file')} up", total, one, batches)
    if len(uploads) == len(failed) == 1:
        raise next(iter(failed.values()))
    if failed:
        raise BatchFailed("put", dict.fromkeys(done), failed, "files")


def _store(store: Store, batch: Sequence[Upload], report: Progress) -> Iterable[str]:
    """Returns the stored paths; raises `BatchFailed` with those that failed."""
    if len(batch) > 1:
        done = write_many(store, {one.path: one.source.read_bytes() for one in batch})
        report(sum(one.size_bytes for one in batch))
        return done
    (one,) = batch
    with one.source.open("rb") as source:
        try:
            files.write(store, one.path, source, progress=report)
        except DynamoError as error:
            raise BatchFailed("put", {}, {one.path: error}, "files") from error
    return [one.path]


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
    paths = files.paths_under(store, folder)
    if not paths:
        raise FileMissing(folder)
    check_downloadable(paths)
    base = folder.rstrip("/")
    return [
        Download(path, manifest, target / (path[len(base) + 1 :] or Path(path).name))
        for path, manifest in files.stat_many(store, paths).items()
    ]


def download(store: Store, downloads: Sequence[Download]) -> None:
    """Download all files, with a progress bar. Each appears only when complete."""
    total = sum(one.manifest.size_bytes for one in downloads)
    batches = in_batches(downloads, lambda one: one.manifest.size_bytes)
    title = f"{show.number_of(len(downloads), 'file')} down"
    transfer(title, total, lambda batch, report: _fetch(store, batch, report), batches)


def _fetch(store: Store, batch: Sequence[Download], report: Progress) -> None:
    for one in batch:
        one.target.parent.mkdir(parents=True, exist_ok=True)
    if len(batch) == 1:
        with appearing(batch[0].target) as file:
            copy_to(store, batch[0].manifest, file, report)
        return
    contents = read_many(store, {one.path: one.manifest for one in batch})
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
    for block in files.read_range(store, manifest, 0, manifest.size_bytes):
        target.write(block)
        progress(len(block))
