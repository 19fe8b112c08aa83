"""Input from fsspec URLs: files, folders and globs of remote file systems."""

import functools
import math
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import unquote

from dynamo.errors import DynamoError
from dynamo.manifest import Manifest
from mapreduce.data import remote
from mapreduce.data.codecs import SUFFIXES, Codec, codec_of, decompress
from mapreduce.data.inputs.local_walk import files_below, real_path
from mapreduce.data.inputs.naming import WILDCARDS, may_name, select, split_glob
from mapreduce.data.inputs.sources import Extent, InputFile, changed, check_version
from mapreduce.data.locations import anchored, file_name, links
from mapreduce.data.remote import FileSystem
from mapreduce.data.slices import Slice
from mapreduce.errors import InputMissing, JobError

RANGE_BYTES = 4 << 20
"""The size of each read."""

Infos = dict[str, tuple[str, dict[str, Any]]]
"""`InputFile.name` -> the path in the file system, and fsspec's info."""


class File(NamedTuple):
    """A file after its lookup. `size_bytes` is None if the server does not report it."""

    fs: FileSystem
    path: str
    size_bytes: int | None


class UrlSource:
    """Files at URLs. An input is a file, a folder or a glob.

    The URL of a folder on a web server ends with a slash, because there a folder can be read like a
    file. The path of a local archive is relative to `folder`.
    """

    def __init__(self, folder: str) -> None:
        self._folder = folder
        self._files: dict[str, File] = {}
        self._versions: dict[str, str] = {}
        """The version of each outermost file (an archive, or the file itself) at `prepare`."""

    def find(self, path: str, split_bytes: int) -> Iterable[InputFile]:
        with remote.job_errors(path, "looked up", "the input "):
            try:
                fs, inside = remote.opened(path, refresh=True)
                list_files = _local_infos if remote.is_local(fs) else _infos
                infos = list_files(fs, inside, path)
            except FileNotFoundError as error:
                reason = error.__cause__ or f"there is nothing at {error.filename or error}"
                raise InputMissing(path, str(reason)) from error
        # Each web server decides for each file; other file systems are asked once.
        any_serves = functools.cache(lambda: _serves_ranges(_largest(fs, infos)))

        def in_ranges(file: File) -> bool:
            if remote.is_http(fs):
                return (file.size_bytes or 0) > split_bytes and _serves_ranges(file)
            return not remote.is_archive(fs) and any_serves()

        return (_input_file(path, fs, name, *found, in_ranges) for name, found in infos.items())

    def prepare(self, slices: Sequence[Slice]) -> None:
        self._files, self._versions = {}, {}
        for part in slices:
            url = anchored(part.path, self._folder)
            outermost = links(url)[-1]
            is_new = outermost not in self._versions
            self._files[part.path], version = _look_up(part, url, refresh=is_new)
            check_version(part, version)
            if is_new:
                self._versions[outermost] = (
                    version if url == outermost else _version(part, outermost)
                )

    def read(self, part: Slice, start: int, stop: int) -> Iterator[bytes]:
        # The last block waits for the check, as formats stop reading once they have all bytes.
        last = b""
        try:
            with remote.job_errors(part.path, "read", ""):
                for block in self._read(part, start, stop):
                    if last:
                        yield last
                    last = block
        except DynamoError:
            self._check_unchanged(part)  # a change explains the error
            raise
        self._check_unchanged(part)
        if last:
            yield last

    def _check_unchanged(self, part: Slice) -> None:
        outermost = links(anchored(part.path, self._folder))[-1]
        if _version(part, outermost) != self._versions[outermost]:
            raise changed(part)

    def _read(
        self, part: Slice, start: int, stop: int, *, is_resumed: bool = False
    ) -> Iterator[bytes]:
        file = self._files[part.path]
        if start and (file.size_bytes is None or start >= file.size_bytes):
            return
        position = start
        end = math.inf if file.size_bytes is None else min(stop, file.size_bytes)
        with _opened(file, start, by_range=is_resumed) as stream:
            _check_opened(part, stream)
            if codec := _transfer_codec(stream, part.path):
                yield from decompress(codec, iter(lambda: stream.read(RANGE_BYTES), b""), part.path)
                return
            try:
                while position < end and (
                    block := stream.read(int(min(RANGE_BYTES, end - position)))
                ):
                    position += len(block)
                    yield block
            except Exception:
                if start or is_resumed or not _can_resume(file):
                    raise
                check_version(part, remote.version_of(file.fs.info(file.path)))
                yield from self._read(part, position, stop, is_resumed=True)
                return
        if position < end < math.inf:
            missing = end - position
            raise JobError(f"{part.path!r} was cut off: the last {missing:,} bytes did not arrive")


def _look_up(part: Slice, url: str, *, refresh: bool) -> tuple[File, str]:
    """The file at `url`, which has the bytes of `part`, and its version."""
    with remote.job_errors(part.path, "read"):
        try:
            fs, inside = remote.opened(url, refresh=refresh)
            info = fs.info(inside)
        except FileNotFoundError as error:
            raise _gone(part, error) from error
    return File(fs, inside, info.get("size")), remote.version_of(info)


def _version(part: Slice, url: str) -> str:
    return _look_up(part, url, refresh=True)[1]


def _check_opened(part: Slice, stream: Any) -> None:
    """An open file of `dynamo://` knows its version. A look before and after the read would miss
    one that was replaced and put back."""
    own = getattr(stream, "manifest", None)
    if isinstance(own, Manifest):
        check_version(part, remote.version_of({"size": own.size_bytes, "etag": own.version}))


def _transfer_codec(stream: Any, path: str) -> Codec | None:
    """The codec with which a web server compressed the file for the transfer, if any."""
    headers = stream.r.headers if hasattr(stream, "r") else {}
    encoding = headers.get("Content-Encoding", "").lower().removeprefix("x-")
    if encoding in ("", "identity") or codec_of(file_name(path)) == encoding:
        return None
    codec = next((codec for codec in SUFFIXES.values() if codec == encoding), None)
    if codec is None:
        raise JobError(f"{path!r} can't be read: its server sends it in the encoding {encoding!r}")
    return codec


def _gone(part: Slice, error: FileNotFoundError) -> JobError:
    """The error for a planned file that can't be found, or for another problem of a web server."""
    reason = error.__cause__
    if reason is None or getattr(reason, "status", 0) in (404, 410):
        return changed(part)
    return JobError(f"{part.path!r} can't be read: {reason}")


def _local_infos(fs: FileSystem, inside: str, url: str) -> Infos:
    """Like `_infos`. The path may also be percent-encoded, as in a URL."""
    try:
        return _infos(fs, inside, url)
    except (FileNotFoundError, InputMissing):
        if "%" not in inside:
            raise
        return _infos(fs, unquote(inside), url)


def _infos(fs: FileSystem, inside: str, url: str) -> Infos:
    """The files that an input names. `inside` is the URL's path in `fs`."""
    is_http = remote.is_http(fs)  # there ? begins a query
    folder, pattern = split_glob(inside, fs.exists, "*[" if is_http else WILDCARDS)
    if not pattern and not links(url)[0].endswith("/"):
        info = fs.info(inside)
        redirects_to_folder = is_http and info.get("url", "").endswith("/")
        if info["type"] != "directory" and not redirects_to_folder:
            return {"": (inside, info)}
    if remote.is_local(fs):  # fsspec follows no links
        root = Path(folder or "/")
        paths = map(str, files_below(url, root, pattern))
        return {_name_below(str(root), path): (path, fs.info(path)) for path in paths}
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
    names = select(url, by_name, unquote(pattern) if is_http else pattern)
    return {  # a listing of a web server has no sizes
        name: (path, info if info.get("size") is not None else fs.info(path))
        for name, (path, info) in zip(names, map(by_name.__getitem__, names))
    }


def _files_below(fs: FileSystem, folder: str, pattern: str) -> dict[str, dict[str, Any]]:
    """All files in a folder, down to the depth that the pattern can match."""
    depth = pattern.count("/") + 1 if pattern and "**" not in pattern else None
    if depth is None and remote.has_buckets(fs):  # a single listing, however many folders there are
        infos = fs.find(folder, detail=True)
        return {path: info for path, info in infos.items() if info["type"] == "file"}
    root = folder.rstrip("/") + "/" if remote.is_http(fs) else folder
    # `find` would silently skip a folder that can't be listed.
    walk = fs.walk(root, maxdepth=depth, detail=True, on_error="raise")
    entries = {info["name"]: info for _, _, infos in walk for info in infos.values()}
    for path, info in entries.items():
        is_link = info["type"] == "link" or (info["type"] == "other" and info.get("islink"))
        if is_link and may_name(pattern, _name_below(folder, path)):
            raise JobError(
                f"{path!r} is a link, which this file system does not follow: name its target and "
                "the other files as inputs"
            )
    return {path: info for path, info in entries.items() if info["type"] == "file"}


def _name_below(folder: str, path: str) -> str:
    name = path.removeprefix(folder.rstrip("/")).lstrip("/")
    if "://" not in path:
        return name
    # The path is a link from a web page.
    return "/".join(unquote(part) for part in name.split("/") if part != ".")


def _largest(fs: FileSystem, infos: Infos) -> File:
    files = (File(fs, path, info.get("size")) for path, info in infos.values())
    return max(files, key=lambda file: file.size_bytes or 0)


def _input_file(
    given: str,
    fs: FileSystem,
    name: str,
    path: str,
    info: dict[str, Any],
    in_ranges: Callable[[File], bool],
) -> InputFile:
    """A file of the input `given`."""
    url, version = remote.url_of(given, path), remote.version_of(info)
    file = File(fs, path, info.get("size"))
    if file.size_bytes is None:
        # The length is unknown until the file is read. Any extent marks it as not empty.
        return InputFile(url, name, version, (Extent(0, 1),), in_ranges=False)
    if not file.size_bytes:
        return InputFile(url, name, version, ())
    real = real_path(Path(path)) if remote.is_local(fs) else ""
    return InputFile(url, name, version, (Extent(0, file.size_bytes),), in_ranges(file), real)


def _can_resume(file: File) -> bool:
    """True if reading can continue after a lost connection. A web server may close a connection
    that is idle because the mapper is slow."""
    return remote.is_http(file.fs) and file.size_bytes is not None and _serves_ranges(file)


def _serves_ranges(file: File) -> bool:
    """True if a file can be read from the middle. Some servers always send all of it."""
    try:
        with _opened(file, 1) as stream:
            return len(stream.read(1)) == 1
    except Exception:
        return False


def _opened(file: File, start: int, *, by_range: bool = False) -> Any:
    """A stream at the position `start`. It does not read ahead."""
    if not start and not by_range and remote.is_http(file.fs):
        return file.fs.open(file.path, "rb", block_size=0)  # one request, which needs no ranges
    stream = file.fs.open(file.path, "rb", cache_type="none")
    try:
        stream.seek(start)
    except BaseException:
        stream.close()
        raise
    return stream
