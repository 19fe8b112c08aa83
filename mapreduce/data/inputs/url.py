"""Input from fsspec URLs: files, folders and globs of remote file systems.

The size that a server reports is only a hint for planning. A read that reaches the reported
end continues to the real end, and a file that is not split is read whole, however long it
is. Any other size mismatch fails the read, so that no job succeeds on partial input.

If the connection is lost, the download resumes where it stopped, provided that the server supports
range requests.
"""

import contextlib
import functools
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from dynamo.errors import DynamoError
from dynamo.files.manifest import Manifest
from dynamo.system import lookup
from mapreduce.data import remote
from mapreduce.data.inputs.local_walk import WalkedFile, real_path
from mapreduce.data.inputs.sources import Extent, InputFile, changed
from mapreduce.data.inputs.url_listing import WALKED, files_at
from mapreduce.data.inputs.url_variables import UrlVariables
from mapreduce.data.locations import anchored, links
from mapreduce.data.remote import FileSystem, buckets, lookups, versions
from mapreduce.data.slices import Slice
from mapreduce.errors import InputChanged, InputMissing, JobError

RANGE_BYTES = 4 << 20
"""The size of each read."""
SETTLE_S = 2.0
"""How long to wait to tell a new file from a generated page, whose timestamp is always recent."""


class File(NamedTuple):
    """A remote file's metadata. `size_bytes` is None if the server does not report it."""

    fs: FileSystem
    path: str
    size_bytes: int | None
    version: str
    is_encoded: bool

    @classmethod
    def from_info(cls, fs: FileSystem, path: str, info: dict[str, Any]) -> "File":
        return cls(fs, path, info.get("size"), versions.version_of(info), buckets.is_encoded(info))

    def looked_up_again(self) -> "File":
        self.fs.invalidate_cache()
        return self.from_info(self.fs, self.path, self.fs.info(self.path))


class UrlSource:
    """Files at URLs. An input is a file, a folder or a glob.

    The URL of a folder on a web server ends with a slash, because there a folder can be read like a
    file. The path of a local archive is relative to `folder`.
    """

    def __init__(self, folder: str, variables: UrlVariables) -> None:
        self._folder = folder
        self._variables = variables
        self._files: dict[str, File] = {}
        self._versions: dict[str, str] = {}
        """The version of each outermost file (an archive, or the file itself) at `prepare`."""

    def find(self, path: str, split_bytes: int) -> Iterable[InputFile]:
        return self.find_with_logs(path, split_bytes)[0]

    def find_with_logs(self, path: str, split_bytes: int) -> tuple[Iterable[InputFile], list[str]]:
        """Return the result of `find`, and the folders in which a Delta table's log was seen."""
        with (
            self._variables.hiding_values(path),
            remote.job_errors(path, "looked up", "the input "),
        ):
            try:
                fs, inside = remote.opened(self._variables.expanded(path), refresh=True)
                infos, with_logs = files_at(fs, inside, path)
                files = {name: File.from_info(fs, *entry) for name, entry in infos.items()}
                files = _settled(files, split_bytes)
            except FileNotFoundError as error:
                cause = remote.safe_cause(path, error)
                if failure := lookups.web_failure(error):
                    raise JobError(f"the input {path!r} can't be looked up: {failure}") from cause
                reason = error.__cause__ or f"there is nothing at {error.filename or error}"
                raise InputMissing(path, str(reason)) from cause

        @functools.cache
        def any_serves_ranges() -> bool:
            plain = (file for file in files.values() if not file.is_encoded)
            return _serves_ranges(max(plain, key=lambda file: file.size_bytes or 0))

        def in_ranges(file: File) -> bool:
            if file.is_encoded or versions.is_recent(file.version):
                return False
            if remote.is_http(fs):  # a web server may support ranges for some files only
                return (file.size_bytes or 0) > split_bytes and _serves_ranges(file)
            return any_serves_ranges()

        def url_of(inside: str) -> str:
            return self._variables.unexpanded(remote.url_of(path, inside), path)

        def described(name: str, file: File) -> InputFile:
            plain = _input_file(url_of(file.path), name, file, in_ranges)
            return _with_links(plain, file, infos[name][1].get(WALKED))

        return map(described, files, files.values()), list(map(url_of, with_logs))

    def names_in(self, folder: str) -> list[str] | None:
        with self._variables.hiding_values(folder), remote.job_errors(folder, "listed", ""):
            return lookups.names_in(*remote.opened(self._variables.expanded(folder), refresh=True))

    def prepare(self, slices: Sequence[Slice]) -> None:
        self._files = {}
        self._versions = {}
        for part in slices:
            url = anchored(part.path, self._folder)
            outermost = links(url)[-1]
            is_new = outermost not in self._versions
            file = self._files[part.path] = self._look_up(part, url, refresh=is_new)
            _check_version(part, part.version, file.version)
            if is_new:
                outer = file if url == outermost else self._look_up(part, outermost)
                self._versions[outermost] = outer.version

    def read(self, part: Slice, start: int, stop: int) -> Iterator[bytes]:
        # Hold back the last block until the file's version has been checked, because formats
        # stop iterating once they have all their bytes.
        last = b""
        try:
            with self._variables.hiding_values(part.path), remote.job_errors(part.path, "read", ""):
                for block in _read(self._files[part.path], part, start, stop):
                    if last:
                        yield last
                    last = block
        except DynamoError:
            self._check_unchanged(part)  # if the file has changed, report that instead
            raise
        self._check_unchanged(part)
        if last:
            yield last

    def _check_unchanged(self, part: Slice) -> None:
        outermost = links(anchored(part.path, self._folder))[-1]
        _check_version(part, self._versions[outermost], self._look_up(part, outermost).version)

    def _look_up(self, part: Slice, url: str, *, refresh: bool = True) -> File:
        """Fetch the metadata of `url`, which is the slice's file or the archive around it."""
        with self._variables.hiding_values(url), remote.job_errors(part.path, "read", ""):
            try:
                fs, inside = remote.opened(self._variables.expanded(url), refresh=refresh)
                return File.from_info(fs, inside, fs.info(inside))
            except FileNotFoundError as error:
                raise _gone(part, error) from remote.safe_cause(url, error)


# Planning ----------------------------------------------------------------------------------------


def _settled(files: dict[str, File], split_bytes: int) -> dict[str, File]:
    """Wait briefly for large, just-modified files, and return the files with fresh metadata.

    A file with a recent timestamp is not split, because two requests might get different
    contents. Waiting keeps the splits independent of when the job starts.
    """
    recent = {
        name: file
        for name, file in files.items()
        if versions.is_recent(file.version)
        and (file.size_bytes or 0) > split_bytes
        and _serves_ranges(file)
    }
    if recent:
        time.sleep(SETTLE_S)
    return files | {name: file.looked_up_again() for name, file in recent.items()}


def _input_file(url: str, name: str, file: File, in_ranges: Callable[[File], bool]) -> InputFile:
    with remote.job_errors(url, "read", ""):
        if file.size_bytes == 0 and _is_empty(file):
            return InputFile(url, name, file.version, ())
    if not file.size_bytes:
        # The length is unknown until the file is read. Any extent marks it as not empty.
        return InputFile(url, name, file.version, (Extent(0, 1),), in_ranges=False)
    return InputFile(url, name, file.version, (Extent(0, file.size_bytes),), in_ranges(file))


def _with_links(described: InputFile, file: File, walked: WalkedFile | None) -> InputFile:
    """Add the real path and the aliases to the description of a local file."""
    if walked:
        return described._replace(real_path=walked.real_path, aliases=walked.aliases)
    is_local = remote.is_local(file.fs)
    return described._replace(real_path=real_path(Path(file.path))) if is_local else described


def _is_empty(file: File) -> bool:
    """Return whether a file of reported size 0 is really empty.

    Links and generated content also report size 0.
    """
    if remote.has_buckets(file.fs) or remote.is_archive(file.fs) or remote.is_http(file.fs):
        return True  # these file systems report the size of the actual content
    if remote.is_local(file.fs) and lookup.is_fifo(file.path):
        raise JobError(f"{file.path!r} is a pipe: name it by its plain path, not by a URL")
    with file.fs.open(file.path, "rb") as stream:
        return not stream.read(1)


def _serves_ranges(file: File) -> bool:
    """Return whether a file can be read from an offset. Some servers always send all of it."""
    if remote.is_archive(file.fs) or file.size_bytes is None:
        return False
    try:
        return len(b"".join(_blocks(file, 1, 2, by_range=True))) == 1
    except Exception:
        return False


# Reading -----------------------------------------------------------------------------------------


def _gone(part: Slice, error: FileNotFoundError) -> JobError:
    """Return the error for a planned file that has vanished, or whose web server failed."""
    failure = lookups.web_failure(error)
    return JobError(f"{part.path!r} can't be read: {failure}") if failure else changed(part)


def _check_version(part: Slice, earlier: str, later: str) -> None:
    if earlier and not versions.is_same(earlier, later):
        raise changed(part)


def _read(file: File, part: Slice, start: int, stop: int) -> Iterator[bytes]:
    if file.is_encoded:
        yield from () if start else [buckets.read_encoded(file.fs, file.path)]
        return
    size_bytes = file.size_bytes or 0
    if start and start >= min(stop, size_bytes):
        return
    position = start
    for block in _resumed(file, part, start, stop if stop < size_bytes else None):
        position += len(block)
        if position > size_bytes and part.in_ranges:  # no slice covers the extra bytes
            raise JobError(
                f"{part.path!r} is longer than the {size_bytes:,} bytes that its server reports; "
                "run the job on a copy"
            )
        yield block


def _resumed(file: File, part: Slice, start: int, stop: int | None) -> Iterator[bytes]:
    """Yield the bytes up to `stop` or the file's end, reconnecting while that makes progress.

    A server may close a connection that is idle because the mapper is slow.
    """
    position = start
    by_range = start > 0
    end = (file.size_bytes or 0) if stop is None else stop
    while True:
        began = position
        try:
            for block in _blocks(file, position, stop, by_range=by_range, part=part):
                position += len(block)
                yield block
            if position >= end:
                return
            missing = end - position
            raise JobError(f"{part.path!r} was cut off: the last {missing:,} bytes did not arrive")
        except InputChanged:
            raise
        except Exception:
            is_stuck = position >= end or (by_range and position == began)
            if is_stuck or not _can_resume(file):
                raise
        by_range = True


def _can_resume(file: File) -> bool:
    """Return whether a file supports range reads and has not changed or been regenerated."""
    if not _serves_ranges(file):
        return False
    now = file.looked_up_again().version
    return now == file.version if versions.is_recent(now) else versions.is_same(file.version, now)


def _blocks(
    file: File, start: int, stop: int | None, *, by_range: bool, part: Slice | None = None
) -> Iterator[bytes]:
    """Yield the blocks of a single request, up to `stop` or the file's end."""
    if not remote.is_http(file.fs):
        blocks = _stream(file, start, stop, part)
    elif by_range:
        size_bytes = file.size_bytes
        blocks = file.fs.download_range(file.path, start, stop or size_bytes, size_bytes)
    else:
        blocks = file.fs.download(file.path)
    with contextlib.closing(blocks):
        for block in blocks:
            if stop is not None and start + len(block) >= stop:
                yield block[: stop - start]
                return
            start += len(block)
            yield block


def _stream(file: File, start: int, stop: int | None, part: Slice | None) -> Generator[bytes]:
    with file.fs.open(file.path, "rb", cache_type="none") as stream:  # no read-ahead
        # An open dynamo:// file knows its version, so check that. Lookups before and after the
        # read would miss a file that was replaced and then restored.
        if part and isinstance(manifest := getattr(stream, "manifest", None), Manifest):
            version = versions.version_of({"size": manifest.size_bytes, "etag": manifest.version})
            _check_version(part, part.version, version)
        stream.seek(start)
        while stop is None or start < stop:
            block = stream.read(RANGE_BYTES if stop is None else min(RANGE_BYTES, stop - start))
            if not block:
                return
            start += len(block)
            yield block
