"""The paths of files in a store, and the rule that no name is both a file and a folder.

    path = ("/" name)+        a name is not empty, "." or ".."

A folder has no key: it exists while a path begins with it. The store has no transactions, so
writers check the rule before they write, and two that write at the same moment can break it. They
skip the check while too few nodes answer it, because the store must stay writable.

The store's `put` method does not check paths, so a program can create a key that is not a valid
path, such as `/books/../a`. Until you delete that key, every download of the folder `/books` fails,
without writing any local file.
"""

from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from itertools import islice

from dynamo.errors import BatchFailed, IsAFolder, NotAFolder, QuorumFailed, RequestError
from dynamo.store import Store, check_key

SKIPPED_KEYS = 1000
"""How many irrelevant keys to read from a listing before starting a new listing past them."""

MARKER = ".s3-folder"
"""The name of the empty file that stands for a folder which an S3 client has created."""


def is_path(key: str) -> bool:
    root, *names = key.split("/")
    return not root and bool(names) and not any(name in ("", ".", "..") for name in names)


def check_path(path: str) -> None:
    """Raise `RequestError` if `path` can't name a file."""
    if not is_path(path):
        raise RequestError(
            f"{path!r} can't name a file in the store: a path begins with / and has "
            "no empty part and no '.' or '..', as in /books/emma.txt"
        )
    check_key(path)


def check_name(name: str) -> None:
    """Raise `RequestError` if `name` can name neither a file nor a folder."""
    if name != "/":
        check_path(name.removesuffix("/"))


def parents(path: str) -> Iterator[str]:
    """Yield the folders that contain `path`, innermost first, without the root.

    >>> list(parents("/books/austen/emma.txt"))
    ['/books/austen', '/books']
    """
    while path := path.rpartition("/")[0]:
        yield path


def is_below(path: str, folder: str) -> bool:
    """Return whether `folder` contains `path`, at any depth."""
    return path != folder and path.startswith(folder.rstrip("/") + "/")


def check_writable(store: Store, paths: Collection[str], folders: Collection[str] = ()) -> None:
    """Raise `RequestError` unless files can be created at `paths`, and folders at `folders`."""
    for path in (*paths, *folders):
        check_path(path)
    _check_apart(paths)
    check_free(store, paths, folders)


def check_free(store: Store, paths: Collection[str], folders: Collection[str] = ()) -> None:
    """Raise if one of `paths` is a folder, or if a file exists where a folder is needed.

    Unlike `check_writable`, this assumes that the paths are well-formed.
    """
    check_folders(store, {*folders, *(parent for path in paths for parent in parents(path))})
    with suppress(QuorumFailed):
        for folder in _folders_among(store, paths):
            raise IsAFolder(
                f"{folder!r} is a folder, so it can't be a file: name a file in it, or delete it"
            )


def check_folders(store: Store, folders: Iterable[str]) -> None:
    """Raise `NotAFolder` if one of `folders`, or a folder that contains it, is a file."""
    names = {name for folder in folders for name in (folder, *parents(folder))}
    with suppress(QuorumFailed, BatchFailed):
        for name, reading in store.multi_get(sorted(names)).items() if names else ():
            if reading.values:
                raise NotAFolder(
                    f"{name!r} is a file, so it can't be a folder: choose another name, or "
                    "delete it"
                )


def check_downloadable(keys: Collection[str]) -> None:
    """Raise `RequestError` unless `keys` are safe to use as local file paths.

    Any writer can store a key such as /books/../x, which would escape the download folder.
    """
    for key in keys:
        if not is_path(key) or "\0" in key:
            raise RequestError(
                f"the key {key!r} can't name a local file, so nothing was downloaded: save it with "
                "`dynamo get KEY -o FILE` if you need it, and delete it"
            )
    _check_apart(keys)


def _check_apart(paths: Collection[str]) -> None:
    """Raise `NotAFolder` if one of `paths` contains another."""
    if both := {parent for path in paths for parent in parents(path)}.intersection(paths):
        raise NotAFolder(f"{min(both)!r} can't be both a file and a folder: rename the file")


def _folders_among(store: Store, paths: Iterable[str]) -> Iterator[str]:
    """Yield those of `paths` that are existing folders.

    The sorted paths are merged with a listing, so that many paths need few requests.
    """
    prefixes = sorted(path + "/" for path in paths)
    common = _common_prefix(prefixes[0], prefixes[-1]) if prefixes else ""
    keys: Iterator[str] = iter(())
    key = ""
    for prefix in prefixes:
        if key <= prefix:
            key = next((listed for listed in islice(keys, SKIPPED_KEYS) if listed > prefix), "")
        if not key:
            keys = store.list(common, after=prefix, limit=1 if prefix == prefixes[-1] else None)
            if not (key := next(keys, "")):
                return
        if key.startswith(prefix):
            yield prefix[:-1]


def _common_prefix(first: str, last: str) -> str:
    differences = (index for index, (a, b) in enumerate(zip(first, last)) if a != b)
    return first[: next(differences, min(len(first), len(last)))]
