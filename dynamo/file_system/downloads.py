"""Runs the downloads of `get` in parallel, and reports to fsspec's callback."""

from collections.abc import Mapping, Sequence
from pathlib import Path

from fsspec.callbacks import Callback

from dynamo import files
from dynamo.file_system.selection import Pair
from dynamo.files.downloads import Batch, Download, begin, fetch
from dynamo.files.paths import check_downloadable
from dynamo.store import Store
from dynamo.system import atomic
from dynamo.system.threads import ThreadPool

FILES_AT_ONCE = 4
"""The number of parallel downloads, each of one large file or one batch of small files."""


def manifests_of(store: Store, pairs: Sequence[Pair]) -> dict[str, files.Manifest]:
    """Check that the source files have safe local names, and return their manifests by path."""
    sources = [pair.source for pair in pairs if not pair.is_folder]
    check_downloadable(sources)
    return files.stat_many(store, sources)


def download(
    store: Store, pairs: Sequence[Pair], manifests: Mapping[str, files.Manifest], callback: Callback
) -> None:
    """Create the local folders of `pairs`, and download the files in parallel."""
    folders = [pair for pair in pairs if pair.is_folder]
    copies = [pair for pair in pairs if not pair.is_folder]
    callback.set_size(len(pairs))
    for folder in folders:
        Path(folder.target).mkdir(parents=True, exist_ok=True)
    callback.relative_update(len(folders))
    downloads = [
        Download(pair.source, manifests[pair.source], Path(pair.target)) for pair in copies
    ]

    def copy(batch: Batch) -> None:
        if len(batch) == 1:
            with callback.branched(batch[0].path, str(batch[0].target)) as branch:
                branch.set_size(batch[0].manifest.size_bytes)
                fetch(store, batch, atomic.overwrite, branch.relative_update)
        else:
            fetch(store, batch, atomic.overwrite)
        callback.relative_update(len(batch))

    with ThreadPool(FILES_AT_ONCE, "get") as threads:
        for batches in begin(downloads):
            list(threads.map(copy, batches))
