"""Finds files by their paths, and reads them."""

from collections.abc import Callable, Iterable, Iterator

from dynamo.files.manifest import (
    Manifest,
    newest,
)
from dynamo.files.ranges import read_range
from dynamo.store import Store

Progress = Callable[[int], object]
"""A callback for progress bars, which takes the number of bytes just transferred."""


def stat(store: Store, path: str) -> Manifest:
    """Return the manifest of the file at `path`, with its size, time and writer.

    If concurrent writes have left several versions, the newest is returned.

    Args:
        store: The store that contains the file.
        path: The file's path, such as "/logs/today.txt".

    Raises:
        FileMissing: There is no such file.
    """
    return newest(path, store.get(path))


def stat_many(store: Store, paths: Iterable[str]) -> dict[str, Manifest]:
    """Return the manifests of many files by path, using few round trips."""
    return {path: newest(path, reading) for path, reading in store.multi_get(list(paths)).items()}


def paths_under(store: Store, path: str) -> list[str]:
    """Return the sorted paths of all files in the folder `path`, at any depth.

    Args:
        store: The store to list.
        path: A folder, such as "/logs". If it is a file, the list contains just that path. If
            nothing exists there, the list is empty.
    """
    folder = path.rstrip("/")
    exact = [folder] if folder and store.get(folder).values else []
    return exact + list(store.list(folder + "/"))


def names_in(store: Store, prefix: str, after: str = "") -> Iterator[str]:
    """List the keys that begin with `prefix`, without descending into subfolders.

    Each subfolder appears once, with a trailing slash. To continue a listing, pass its last
    name as `after`.

    >>> from dynamo.store import MemoryStore
    >>> store = MemoryStore()
    >>> _ = store.multi_put(dict.fromkeys(["/a", "/b/c", "/b/d", "/e"], b""))
    >>> list(names_in(store, "/")), list(names_in(store, "/", after="/b/"))
    (['/a', '/b/', '/e'], ['/e'])
    """
    return store.list(prefix, after=after, delimiter="/" if prefix.startswith("/") else "")


def is_folder(name: str) -> bool:
    """Return whether a name from `names_in` is a folder."""
    return name.startswith("/") and name.endswith("/")


def read(store: Store, path: str, *, progress: Progress | None = None) -> Iterator[bytes]:
    """Iterate over the contents of the file at `path`, in blocks and in constant memory.

    Args:
        store: The store that contains the file.
        path: The file's path, such as "/logs/today.txt".
        progress: A function that is called with the size of each block.

    Raises:
        FileMissing: There is no such file. This is raised when the iteration begins.
    """
    manifest = stat(store, path)
    for block in read_range(store, manifest, 0, manifest.size_bytes):
        if progress:
            progress(len(block))
        yield block
