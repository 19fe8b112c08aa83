"""Finds the files that a URL names: a file, a folder or a glob of a remote file system."""

import contextlib
import functools
import re
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import unquote

import mapreduce.data.inputs.probes as probes
from mapreduce.data import remote
from mapreduce.data.inputs.delta_log import tables_among
from mapreduce.data.inputs.local_walk import WalkedFile, files_below
from mapreduce.data.inputs.naming import may_match_data, may_name, reads_folders, select, split_glob
from mapreduce.data.inputs.publishing import (
    between_commits,
    check_above,
    check_listing,
    check_same,
    parts_among,
)
from mapreduce.data.locations import links
from mapreduce.data.outputs.appends import Appends
from mapreduce.data.remote import FileSystem, lookups
from mapreduce.errors import InputMissing, JobError

Info = dict[str, Any]
"""fsspec's description of a file or folder."""
WALKED = "walked"
"""The key of a local file's `WalkedFile` in its info."""


class Listing(NamedTuple):
    """The result of listing an input at a URL."""

    files: dict[str, tuple[str, Info]]
    """Maps each `InputFile.name` to the file's path in the file system, and its info."""
    with_logs: Collection[str] = ()
    """The folders in which a Delta table's log was seen. Empty for the local disk."""


def files_at(fs: FileSystem, inside: str, url: str) -> Listing:
    """List the files that the input `url` names.

    `inside` is the URL's path within `fs`. For local files it may be percent-encoded.
    """
    appends = Appends(functools.partial(_content, fs))

    def afresh() -> Listing:
        fs.invalidate_cache()
        return _decoded_listing(fs, inside, url, appends)

    def list_once() -> Listing:
        appends.begin()
        listing = afresh()
        # The walk of a local folder detects commits itself.
        if (parts_among(listing.files) or appends.tables) and not remote.is_local(fs):
            check_same(url, listing.files, afresh().files)
        return listing

    return between_commits(list_once)


def _content(fs: FileSystem, marker: str) -> bytes | None:
    def read() -> bytes | None:
        fs.invalidate_cache()
        with contextlib.suppress(FileNotFoundError):  # a commit has just removed the file
            if lookups.exists(fs, marker):
                return bytes(fs.cat_file(marker))
        return None

    return probes.probe(read, marker.rpartition("/")[0], may_be_refused=True)


def _decoded_listing(fs: FileSystem, inside: str, url: str, appends: Appends) -> Listing:
    try:
        return _listing(fs, inside, url, appends)
    except (FileNotFoundError, InputMissing):
        if "%" not in inside or not remote.is_local(fs):
            raise
        return _listing(fs, unquote(inside), url, appends)


def _listing(fs: FileSystem, inside: str, url: str, appends: Appends) -> Listing:
    is_http = remote.is_http(fs)
    if is_http and "?" in inside:  # a query may have any characters, and end with a slash
        return Listing({"": (inside, fs.info(inside))})
    is_literal = functools.cache(functools.partial(_is_literal, fs))
    folder, pattern = split_glob(inside, is_literal)
    has_slash = links(url)[0].endswith("/")
    if pattern and has_slash:  # fsspec may have removed the slash
        folder, pattern = split_glob(f"{inside}/", is_literal)
    if not pattern and not has_slash:
        info = fs.info(inside)
        if info["type"] != "directory" and not _marks_folder(fs, inside, info):
            return Listing({"": (inside, info)})
    if remote.is_local(fs):  # fsspec follows no links
        return _local_listing(fs, Path(folder or "/"), pattern, url)
    entries = _entries_below(fs, folder, pattern)
    below = _only_files(entries)
    if below and all(path.endswith("/") for path in below):
        return Listing({})  # object stores represent an empty folder in this way
    by_name = {
        _name_below(folder, path): (path, info)
        for path, info in below.items()
        if not path.endswith("/")
    }
    if is_http:  # skip links that sort the listing
        by_name = {name: file for name, file in by_name.items() if "/?" not in f"/{name}"}
    names = list(by_name) if is_http else appends.committed(folder.rstrip("/"), by_name, pattern)
    check_listing(folder.rstrip("/"), names, pattern)
    _check_above(fs, folder.rstrip("/"), appends)
    names = select(url, names, unquote(pattern) if is_http else pattern)
    files = {name: _with_size(fs, *by_name[name]) for name in names}
    # A link that is named like a log may lead to a folder.
    paths = (f"{path}/" if info["type"] == "link" else path for path, info in entries.items())
    return Listing(files, tables_among(paths))


def _local_listing(fs: FileSystem, root: Path, pattern: str, url: str) -> Listing:
    def look_up(file: WalkedFile) -> tuple[str, tuple[str, Info]]:
        path = str(root / file.name)
        return file.name, (path, {**fs.info(path), WALKED: file})

    return Listing(dict(files_below(url, root, pattern, look_up)))


def _is_literal(fs: FileSystem, path: str) -> bool:
    """Return whether a path with a wildcard character is the name of a file or folder."""
    look = functools.partial(lookups.exists, fs, path)
    # If access or the name is refused, the listing of the glob's folder still has to succeed.
    return bool(probes.probe(look, path.rpartition("/")[0], may_be_refused=True))


def _check_above(fs: FileSystem, folder: str, appends: Appends) -> None:
    def exists(marker: str) -> bool:
        if appends.is_marker(marker):
            return False
        return bool(probes.probe(lambda: lookups.exists(fs, marker), folder, may_be_refused=True))

    check_above(re.sub("%3[Dd]", "=", folder) if remote.is_http(fs) else folder, exists)


def _marks_folder(fs: FileSystem, path: str, info: Info) -> bool:
    """Return whether `path` is an empty object that marks a bucket folder of the same name."""
    if not remote.has_buckets(fs) or info["size"]:
        return False
    return any(name.startswith(f"{path}/") for name in fs.find(path))


def _with_size(fs: FileSystem, path: str, info: Info) -> tuple[str, Info]:
    """Return a file's path and info, fetching the size if the listing lacks it, as on the web."""
    if info.get("size") is None and (info := fs.info(path))["type"] == "directory":
        raise JobError(f"{path!r} is listed as a file, but is a folder: name it as an input")
    return path, info


def _entries_below(fs: FileSystem, folder: str, pattern: str) -> dict[str, Info]:
    """Return the info of each entry in a folder, down to the depth that the pattern can select."""
    depth = pattern.count("/") + 1 if pattern and "**" not in pattern else None
    if depth is None and remote.has_buckets(fs):  # a single listing, however many folders there are
        return dict(fs.find(folder, detail=True))
    root = folder.rstrip("/") + "/" if remote.is_http(fs) else folder
    unquoted = unquote(pattern) if remote.is_http(fs) else pattern

    def walk(path: str, level: int) -> Iterator[Info]:
        # Recurse by hand, because fsspec silently skips a subfolder that can't be listed.
        is_named = level == 1 or may_name(unquoted, _name_below(folder, path).rstrip("/"))
        on_error = "raise" if is_named else "omit"
        for _, folders, files in fs.walk(path, maxdepth=1, detail=True, on_error=on_error):
            yield from (*files.values(), *folders.values())
            for subfolder in (info["name"].rstrip("/") for info in folders.values()):
                if depth is None or level < depth:
                    yield from walk(subfolder, level + 1)
                elif reads_folders() and may_match_data(unquoted, _name_below(folder, subfolder)):
                    yield from walk_whole(subfolder, level + 1)

    def walk_whole(path: str, level: int) -> Iterable[Info]:
        return fs.find(path, detail=True).values() if remote.has_buckets(fs) else walk(path, level)

    # Folders get a final slash, because in a bucket a file may have the same name.
    entries = {
        info["name"].rstrip("/") + "/" if info["type"] == "directory" else info["name"]: info
        for info in walk(root, 1)
    }
    for path, info in entries.items():
        is_link = info["type"] == "link" or (info["type"] == "other" and info.get("islink"))
        if is_link and may_name(pattern, _name_below(folder, path)):
            raise JobError(
                f"{path!r} is a link, which this file system does not follow: name its target and "
                "the other files as inputs"
            )
    return entries


def _only_files(entries: dict[str, Info]) -> dict[str, Info]:
    """Remove folders from a listing, and the empty objects that mark non-empty folders."""
    files = {path: info for path, info in entries.items() if info["type"] == "file"}
    empty = {path for path, info in files.items() if info.get("size") == 0}
    folders = {path[:at] for path in files if empty for at in _slashes(path)}
    return {path: info for path, info in files.items() if path not in empty or path not in folders}


def _slashes(path: str) -> Iterator[int]:
    return (slash.start() for slash in re.finditer("/", path))


def _name_below(folder: str, path: str) -> str:
    name = path.removeprefix(folder.rstrip("/")).lstrip("/")
    if "://" not in path:
        return name
    # The path is a link from a web page.
    return "/".join(unquote(part) for part in name.split("/") if part != ".")
