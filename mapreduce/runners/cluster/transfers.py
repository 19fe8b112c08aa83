"""Works on several files in parallel, with a progress bar: reads, and uploads to the store."""

import hashlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import FIRST_EXCEPTION, wait
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from threading import Event
from typing import BinaryIO, TypeVar

import msgspec

from dynamo import files
from dynamo.errors import BatchFailed, DynamoError, RequestError
from dynamo.files import Manifest, Progress, outputs
from dynamo.files.catalog import folders
from dynamo.files.catalog.calls import Errors
from dynamo.files.downloads import read_blocks
from dynamo.files.paths import check_writable
from dynamo.files.publishing import successes_last
from dynamo.files.smallfiles import in_batches, write_many
from dynamo.store import Store
from dynamo.system.threads import ThreadPool
from mapreduce.data.held_files import open_safely
from mapreduce.data.slices import COMPLETE, Missing
from mapreduce.runners.bars import copy_bar
from mapreduce.runners.cluster import excerpts, outages

AT_ONCE = 32
"""Default parallelism of `for_each`, for actions that mostly wait for round trips."""
BATCHES_AT_ONCE = 4
"""How many large files or batches of small files move in parallel. Each needs a few MiB."""

Item = TypeVar("Item")


class Upload(msgspec.Struct, frozen=True):
    """One local file and the path it will have in the store."""

    source: Path
    path: str
    size_bytes: int

    def open(self) -> BinaryIO:
        return open_safely(self.source)

    def read(self) -> bytes:
        with self.open() as file:
            return file.read()


def for_each(
    action: Callable[[Item], object],
    items: Iterable[Item],
    on_interrupt: Callable[[], object] = lambda: None,
    at_once: int = AT_ONCE,
) -> None:
    """Call `action` for all items, `at_once` in parallel, and stop at the first error.

    Running actions are awaited, even after Ctrl-C; `on_interrupt` can make them stop.
    """
    with ThreadPool(at_once, "transfer") as pool:
        futures = [pool.submit(action, item) for item in items]
        try:
            done, _ = wait(futures, return_when=FIRST_EXCEPTION)
            for future in done:
                future.result()
        except KeyboardInterrupt:
            on_interrupt()
            raise


def transfer(
    title: str,
    total_bytes: int,
    action: Callable[[Item, Progress], object],
    items: Iterable[Item],
    shown: bool = True,
) -> None:
    """Call `action` for all items, a few in parallel, with a progress bar if `shown`.

    Each call receives a callback for reporting the bytes that it has moved. After Ctrl-C, the
    callback raises `InterruptedError`.
    """
    interrupted = Event()
    with copy_bar(title, total_bytes, shown=shown) as progress:

        def report(moved_bytes: int) -> None:
            if interrupted.is_set():
                raise InterruptedError
            progress(moved_bytes)

        for_each(lambda item: action(item, report), items, interrupted.set, BATCHES_AT_ONCE)


def digest(
    path: Path, progress: Progress = lambda read_bytes: None, missing: Missing = COMPLETE
) -> str:
    computed = hashlib.sha256()
    with excerpts.opened(path, missing) as file:
        while block := file.read(files.CHUNK_BYTES):
            computed.update(block)
            progress(len(block))
    return computed.hexdigest()


def upload(store: Store, uploads: Sequence[Upload], shown: bool = True) -> None:
    """Store all files, with a progress bar if `shown`; small files are sent in batches.

    If some files can't be stored, the others are, and the error names the failed ones. After a
    batch of which the store has accepted no file, no more are sent: all remaining files fail with
    its error. A `_SUCCESS` is stored last, and only if all other files are; the one that it
    replaces is deleted first.
    """
    folders.check(store, [file.path for file in uploads])
    check_writable(store, [file.path for file in uploads])
    outlasting(partial(outputs.remove_outdated, store, [file.path for file in uploads]))
    others, successes = successes_last(uploads, lambda file: file.path)
    done: set[str] = set()
    failed: Errors = {}
    fatal: list[DynamoError] = []

    def store_batch(batch: Sequence[Upload], report: Progress) -> None:
        if fatal:
            failed.update({upload.path: fatal[0] for upload in batch})
            return
        try:
            done.update(_store(store, batch, report, failed))
        except BatchFailed as error:
            done.update(error.done)
            failed.update(error.failed)
            if not error.done:
                fatal.extend(error.failed.values())

    title = "1 file up" if len(uploads) == 1 else f"{len(uploads):,} files up"
    for group, is_shown in ((others, shown), (successes, False)):
        total = sum(file.size_bytes for file in group)
        batches = in_batches(group, lambda file: file.size_bytes)
        transfer(title, total, store_batch, batches, is_shown)
        fatal.extend(failed.values())
    if len(uploads) == len(failed) == 1:
        raise next(iter(failed.values()))
    if failed:
        raise BatchFailed("put", dict.fromkeys(done), failed, "files")


def outlasting(move: Callable[[], Item], report: Progress = lambda moved: None) -> Item:
    """Call `move`, retrying while the cluster is unreachable.

    `report` is called before each try, and may raise to end the wait. This function can be
    used as a `files.Resume`.
    """

    def again() -> Item:
        report(0)
        return move()

    return outages.outlasted(again, "the transfer will go on where it was")


def blocks_of(
    store: Store, manifest: Manifest, report: Progress = lambda moved: None
) -> Iterator[bytes]:
    """Iterate over a file's contents, resuming at the same position after an outage."""
    return read_blocks(store, manifest, report, partial(outlasting, report=report))


@contextmanager
def _reading(file: Upload, unreadable: Errors) -> Iterator[None]:
    """Add `file` to `unreadable` if the block fails to read it."""
    try:
        yield
    except InterruptedError:  # the transfer has ended
        raise
    except OSError as error:
        reason = error.strerror or str(error)
        unreadable[file.path] = RequestError(f"{file.source} can't be read: {reason}")


def _store_small(
    store: Store, batch: Sequence[Upload], report: Progress, unreadable: Errors
) -> Iterable[str]:
    contents = {}
    for file in batch:
        with _reading(file, unreadable):
            contents[file.path] = file.read()
    done: dict[str, object] = {}

    def store_the_rest() -> None:
        rest = {path: data for path, data in contents.items() if path not in done}
        try:
            write_many(store, rest)
        except BatchFailed as error:
            done.update(error.done)
            raise BatchFailed("put", done, error.failed, "files") from error
        except DynamoError as error:
            raise BatchFailed("put", done, dict.fromkeys(rest, error), "files") from error

    outlasting(store_the_rest, report)
    report(sum(file.size_bytes for file in batch))
    return contents.keys()


def _store(
    store: Store, batch: Sequence[Upload], report: Progress, unreadable: Errors
) -> Iterable[str]:
    """Upload a batch, and return the stored paths.

    Files that can't be read are added to `unreadable`. Raises `BatchFailed` for other failures.
    """
    if len(batch) > 1:
        return _store_small(store, batch, report, unreadable)
    (file,) = batch
    with _reading(file, unreadable), file.open() as source:
        try:
            files.write(
                store,
                file.path,
                source,
                progress=report,
                resume=partial(outlasting, report=report),
            )
        except DynamoError as error:
            raise BatchFailed("put", {}, {file.path: error}, "files") from error
    return [] if file.path in unreadable else [file.path]
