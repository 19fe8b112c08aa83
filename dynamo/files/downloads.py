"""Downloads files to the local disk, small files in batches. Callers provide any parallelism."""

import posixpath
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager
from operator import call
from pathlib import Path
from typing import Any, BinaryIO, NamedTuple

from dynamo.errors import DynamoError
from dynamo.files import Manifest, Progress, read_range
from dynamo.files.publishing import outdated_successes, successes_last
from dynamo.files.smallfiles import in_batches, read_many
from dynamo.store import Store


class Download(NamedTuple):
    """One file of the store and the local file to write."""

    path: str
    manifest: Manifest
    target: Path


Batch = Sequence[Download]
Retry = Callable[[Callable[[], Any]], Any]
"""A function that calls its argument, possibly retrying after errors, and returns the result."""


def begin(downloads: Sequence[Download]) -> list[list[Batch]]:
    """Delete the local `_SUCCESS` files that will be outdated, and return two rounds of batches.

    The second round contains the new `_SUCCESS` files. Fetch it only after the first round is
    complete, so that a partial download never looks finished.
    """
    for outdated in outdated_successes(str(file.target) for file in downloads):
        Path(outdated).unlink(missing_ok=True)
    rounds = successes_last(downloads, lambda file: file.path)
    return [list(in_batches(files, lambda file: file.manifest.size_bytes)) for files in rounds]


def fetch(
    store: Store,
    batch: Batch,
    open_target: Callable[[Path], AbstractContextManager[BinaryIO]],
    progress: Progress = lambda moved: None,
    retry: Retry = call,
) -> None:
    """Download the files of a batch, creating their local folders.

    `open_target` opens a local file for writing; `dynamo.system.atomic` has suitable functions.
    """
    for folder in {posixpath.dirname(file.target) for file in batch}:
        Path(folder).mkdir(parents=True, exist_ok=True)
    if len(batch) == 1:
        with open_target(batch[0].target) as target:
            target.writelines(read_blocks(store, batch[0].manifest, progress, retry))
        return
    contents = retry(lambda: read_many(store, {file.path: file.manifest for file in batch}))
    for file in batch:
        with open_target(file.target) as target:
            target.write(contents[file.path])
        progress(file.manifest.size_bytes)


def read_blocks(
    store: Store, manifest: Manifest, progress: Progress, retry: Retry
) -> Iterator[bytes]:
    """Yield a file's contents in blocks. A retry resumes at the block that failed."""
    position = 0
    size_bytes = manifest.size_bytes
    blocks = read_range(store, manifest, position, size_bytes)

    def next_block() -> bytes | None:
        nonlocal blocks
        try:
            return next(blocks, None)
        except DynamoError:
            blocks = read_range(store, manifest, position, size_bytes)
            raise

    while (block := retry(next_block)) is not None:
        position += len(block)
        yield block
        progress(len(block))
