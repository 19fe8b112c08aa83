"""Finds the files that a URL names: a file, a folder or a glob of a remote file system."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import unquote

from mapreduce.data import remote
from mapreduce.data.inputs.local_walk import files_below
from mapreduce.data.inputs.naming import may_name, select, split_glob
from mapreduce.data.inputs.publishing import (
    between_commits,
    check_above,
    check_listing,
    check_same,
    parts_among,
)
from mapreduce.data.locations import links
from mapreduce.data.remote import FileSystem
from mapreduce.errors import InputMissing, JobError

Infos = dict[str, tuple[str, dict[str, Any]]]
"""`InputFile.name` -> the path in the file system, and fsspec's info."""


def files_at(fs: FileSystem, inside: str, url: str) -> Infos:
    """List the files that the input `url` names.

    `inside` is the URL's path within `fs`. For local files it may be percent-encoded.
    """

    def afresh() -> Infos:
        fs.invalidate_cache()
        return _decoded_infos(fs, inside, url)

    def list_once() -> Infos:
        infos = afresh()
        if parts_among(infos):
            check_same(url, infos, afresh())
        return infos

    return between_commits(list_once)


def _decoded_infos(fs: FileSystem, inside: str, url: str) -> Infos:
    try:
        return _infos(fs, inside, url)
    except (FileNotFoundError, InputMissing):
        if "%" not in inside or not remote.is_local(fs):
            raise
        return _infos(fs, unquote(inside), url)


def _infos(fs: FileSystem, inside: str, url: str) -> Infos:
    is_http = remote.is_http(fs)
    if is_http and "?" in inside:  # a query may have any characters, and end with a slash
        return {"": (inside, fs.info(inside))}
    folder, pattern = split_glob(inside, fs.exists)
    if not pattern and not links(url)[0].endswith("/"):
        info = fs.info(inside)
        if info["type"] != "directory" and not _marks_folder(fs, inside, info):
            return {"": (inside, info)}
    if remote.is_local(fs):  # fsspec follows no links
        root = Path(folder or "/")
        files = files_below(url, root, pattern, lambda file: (str(file), fs.info(str(file))))
        return {_name_below(str(root), path): (path, info) for path, info in files}
    below = _files_below(fs, folder, pattern)
    if below and all(path.endswith("/") for path in below):
        return {}  # object stores represent an empty folder in this way
    by_name = {
        _name_below(folder, path): (path, info)
        for path, info in below.items()
        if not path.endswith("/")
    }
    if is_http:  # skip links that sort the listing
        by_name = {name: file for name, file in by_name.items() if "/?" not in f"/{name}"}
    check_listing(folder.rstrip("/"), by_name, pattern)
    check_above(folder.rstrip("/"), fs.exists)
    names = select(url, by_name, unquote(pattern) if is_http else pattern)
    return {name: _with_size(fs, *by_name[name]) for name in names}


def _marks_folder(fs: FileSystem, path: str, info: dict[str, Any]) -> bool:
    """Return whether `path` is an empty object that marks a bucket folder of the same name."""
    if not remote.has_buckets(fs) or info["size"]:
        return False
    return any(name.startswith(f"{path}/") for name in fs.find(path))


def _with_size(fs: FileSystem, path: str, info: dict[str, Any]) -> tuple[str, dict[str, Any]]:
    """Return a file's path and info, fetching the size if the listing lacks it, as on the web."""
    if info.get("size") is None and (info := fs.info(path))["type"] == "directory":
        raise JobError(f"{path!r} is listed as a file, but is a folder: name it as an input")
    return path, info


def _files_below(fs: FileSystem, folder: str, pattern: str) -> dict[str, dict[str, Any]]:
    """Return the info of each file in a folder, down to the depth that the pattern can match."""
    depth = pattern.count("/") + 1 if pattern and "**" not in pattern else None
    if depth is None and remote.has_buckets(fs):  # a single listing, however many folders there are
        return _only_files(fs.find(folder, detail=True))
    root = folder.rstrip("/") + "/" if remote.is_http(fs) else folder

    def walk(path: str, level: int) -> Iterator[dict[str, Any]]:
        # Recurse by hand, because fsspec silently skips a subfolder that can't be listed.
        is_named = level == 1 or may_name(pattern, _name_below(folder, path).rstrip("/"))
        on_error = "raise" if is_named else "omit"
        for _, folders, files in fs.walk(path, maxdepth=1, detail=True, on_error=on_error):
            yield from files.values()
            for info in folders.values() if level != depth else ():
                yield from walk(info["name"].rstrip("/"), level + 1)

    entries = {info["name"]: info for info in walk(root, 1)}
    for path, info in entries.items():
        is_link = info["type"] == "link" or (info["type"] == "other" and info.get("islink"))
        if is_link and may_name(pattern, _name_below(folder, path)):
            raise JobError(
                f"{path!r} is a link, which this file system does not follow: name its target and "
                "the other files as inputs"
            )
    return _only_files(entries)


def _only_files(entries: dict[str, dict[str, Any]]) -> dict[str, dict[str, Any]]:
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
