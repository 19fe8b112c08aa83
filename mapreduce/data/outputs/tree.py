"""Output to a folder in a local or remote file system.

Attempts write to their run's folder in `_temporary`, and the commit moves their files to the
final names. Each update of a table uses its own `_temporary-TAG` instead.

A move is atomic on a local file system, but object stores copy and delete. There, and after a
crash, only `_SUCCESS`, which is written last, shows that the output is complete.

While a run replaces an older output, the old files are in `_backup-RUN`. In that folder,
`_names` lists them before the first is moved, and `_complete` exists while all are present.
`_complete` contains the name of the new merged file, if any.
New files are synced before they are renamed, and the renames are synced before `_SUCCESS` is
written and the backup deleted. So a power failure leaves either the old or the new output.
"""

import contextlib
import itertools
import json
import logging
import os
import posixpath
import re
import uuid
from abc import abstractmethod
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, BinaryIO

import mapreduce.data.outputs.appends as appends
import mapreduce.data.outputs.claims as claims
from mapreduce.data.locations import PUBLISHING, SUCCESS, TEMPORARY
from mapreduce.data.outputs.contract import Output, as_json
from mapreduce.data.outputs.file_list import FILES, folders_around, is_valid
from mapreduce.data.outputs.ownership import decode_merged, encode_merged
from mapreduce.data.outputs.parallel_changes import in_parallel
from mapreduce.data.outputs.parts import Choice, Part, is_main, is_part, made_by_commit, tag_for
from mapreduce.errors import JobError, OutputExists

log = logging.getLogger("mapreduce.outputs")

_NAMES = "_names"
_COMPLETE = "_complete"
_UNFINISHED_FILE = re.compile(r".+-[0-9a-f]{8}|[0-9a-f]{32}")
"""The names of our files in `_temporary`. Hadoop and Spark use a folder of that name too."""


class TreeOutput(Output):
    """An output folder in any file system. The token of a part is its path in `_temporary`.

    Names are relative to the folder and may contain folders.
    """

    check_leader: Callable[[], object] = staticmethod(lambda: None)
    """A callback that raises if this master is no longer the leader.

    It is called before each change that could harm a later run. A file system has no fencing,
    so a master that pauses after the check can still make the changes that it has begun.
    """

    _is_replacing = False

    def sync(self, names: Iterable[str]) -> None:
        """Sync files or folders to disk, skipping missing ones. Remote servers need no call."""

    @abstractmethod
    def occupied(self) -> bool:
        """Return whether the output's path is a file or a non-empty folder."""

    @abstractmethod
    def create(self, name: str) -> BinaryIO:
        """Open a new file for writing. Once it is closed, other processes can see it."""

    @abstractmethod
    def move(self, name: str, to: str) -> None:
        """Rename a file, replacing any file at the destination.

        Missing folders are created, and partition folders that become empty are deleted.
        """

    @abstractmethod
    def remove_folder(self, name: str) -> None:
        """Delete a folder tree or a file, ignoring errors; then the output, if it is empty."""

    @abstractmethod
    def names_in(self, folder: str) -> list[str]:
        """Return the names directly inside a folder, or [] if it does not exist."""

    def remove_if_empty(self, folder: str) -> None:
        """Call `remove_folder` if the folder is empty."""
        if not self.names_in(folder):
            self.remove_folder(folder)

    @property
    def tag(self) -> str:
        """The name of this run's subfolder in the temporary folder."""
        return self.writer and tag_for(self.writer)

    @property
    def temporary(self) -> str:
        """The folder to which attempts write."""
        return temporary_folder(self.update)

    @property
    def own_folder(self) -> str:
        return f"{self.temporary}/{self.tag}".rstrip("/")

    def written(self, part: Part) -> str:
        """Return a part's temporary path, relative to the output folder."""
        return f"{self.temporary}/{os.fsdecode(part.token)}"

    def check_absent(self) -> None:
        if self.occupied():
            raise OutputExists(str(self))
        self.check_writable()

    def open(self, name: str, attempt: str) -> "TreePartWriter":
        token = posixpath.join(self.tag, f"{attempt}-{uuid.uuid4().hex[:8]}")
        return TreePartWriter(self, name, token)

    def commit(self, parts: Sequence[Part], summary: Mapping[str, Any], merged: str = "") -> None:
        with self.locked():
            self._commit(parts, as_json(summary), merged, appends.marker(summary))

    def replace(
        self,
        run: str,
        parts: Sequence[Part],
        summary: Mapping[str, Any],
        merged: str = "",
        *,
        of_any_job: bool = False,
        old: Sequence[str] | None = None,
    ) -> None:
        self.sync(self.written(part) for part in parts if not (merged and is_main(part.name)))
        self._is_replacing = True
        try:
            super().replace(run, parts, summary, merged, of_any_job=of_any_job, old=old)
        finally:
            self._is_replacing = False

    def _sync_if_replacing(self, names: Iterable[str]) -> None:
        if self._is_replacing:
            self.sync(names)

    def _commit(self, parts: Sequence[Part], success: bytes, merged: str, marker: bytes) -> None:
        if self.exists(SUCCESS):
            if self._content(SUCCESS) != success:
                raise OutputExists(str(self))  # another job committed here while this one ran
            if self._is_published(parts):
                self.unmark()
                self.abandon()
                return  # already committed; a failed repeat would roll back a complete output
        to_merge = [part for part in parts if merged and is_main(part.name)]
        to_move = [part for part in parts if not (merged and is_main(part.name))]
        if not (marker and self.exists(PUBLISHING)):  # a rewritten marker is empty for a moment
            self.mark(PUBLISHING, marker)
        try:
            if self.file_list:
                self._write(FILES, [self.file_list])
                self._sync_if_replacing([""])
            in_parallel(self._publish, to_move)
            if merged:
                self._merge(to_merge, merged)
            self._sync_if_replacing({""}.union(*(folders_around(part.name) for part in to_move)))
            self._write(SUCCESS, [success])
            self._sync_if_replacing([""])
        except BaseException:
            self._roll_back(to_move, merged)
            raise
        self.unmark()
        self._clear_temporary(with_unclaimed=True)

    def mark(self, name: str = PUBLISHING, content: bytes = b"") -> None:
        self.check_leader()
        with self.create(name) as file:
            if content:
                file.write(content)

    def unmark(self, name: str = PUBLISHING) -> None:
        self.check_leader()
        self.remove(name)

    def has_backup(self, run: str) -> bool:
        return self.exists(f"{_backup(run)}/{_NAMES}")

    def back_up(self, run: str, old: Sequence[str] | None = None, merged: str = "") -> None:
        backup = _backup(run)

        def set_aside(name: str) -> None:
            self.check_leader()
            self.move(name, f"{backup}/{name}")

        with self.locked():
            names = self.made() if old is None else made_by_commit(old)
            if self.exists(f"{backup}/{_COMPLETE}") or self.is_replaced_by(run):
                return
            if not self.has_backup(run):
                self._write(f"{backup}/{_NAMES}", [json.dumps(names).encode()], backup)
            _for_each_file(set_aside, names)
            with self.create(f"{backup}/{_COMPLETE}") as marker:
                marker.write(encode_merged(merged))

    def restore_backup(self, run: str, late: Iterable[str] = (), is_new: Choice = is_part) -> None:
        backup = _backup(run)
        if not self.has_backup(run):
            return

        def restore(name: str) -> None:
            if (name in (SUCCESS, FILES) or is_valid(name)) and self.exists(f"{backup}/{name}"):
                self.check_leader()
                self.move(f"{backup}/{name}", name)

        with self.locked():
            if self.exists(f"{backup}/{_COMPLETE}"):
                self.remove_files(is_new, decode_merged(self._content(f"{backup}/{_COMPLETE}")))
                self.remove(f"{backup}/{_COMPLETE}")
            _for_each_file(restore, reversed(json.loads(self._content(f"{backup}/{_NAMES}"))))

    def retract(self, late: Iterable[str] = (), merged: str | None = None) -> None:
        self.remove_files(merged=merged)
        self.unmark()

    def remove_files(self, is_chosen: Choice = is_part, merged: str | None = None) -> None:
        """Delete the files that a commit creates, `_SUCCESS` first, but keep `_PUBLISHING`."""

        def remove(name: str) -> None:
            self.check_leader()
            self.remove(name)

        _for_each_file(remove, self.written_by_commit(merged, is_chosen))

    def drop_backup(self, run: str) -> None:
        self.check_leader()
        self.remove(f"{_backup(run)}/{_NAMES}")  # so that half a backup is never restored
        self.remove_folder(_backup(run))

    def read_part(self, part: Part) -> Iterator[bytes]:
        return self.read(self.written(part))

    def discard(self, part: Part) -> None:
        self.remove(self.written(part))

    def abandon(self) -> None:
        self._clear_temporary(with_unclaimed=False)

    def _clear_temporary(self, *, with_unclaimed: bool) -> None:
        """Delete this run's temporary files.

        Our files outside any run's subfolder are deleted too, because older runs have left them
        there. `with_unclaimed`, which only a commit sets, also deletes the folders of other
        runs that have no lock file.
        """
        self.check_leader()
        with contextlib.suppress(Exception):  # remote file systems raise many kinds of errors
            names = self.names_in(self.temporary)
            for name in (entry for entry in names if not entry.endswith(claims.SUFFIX)):
                is_own = name == self.tag or _UNFINISHED_FILE.fullmatch(name)
                is_unclaimed = claims.TAG.fullmatch(name) and name + claims.SUFFIX not in names
                if is_own or (with_unclaimed and is_unclaimed):
                    self.remove_folder(f"{self.temporary}/{name}")
                elif not claims.TAG.fullmatch(name):
                    log.info("%s/%s keeps %r, which no job wrote", self, self.temporary, name)
            self.remove_if_empty(self.temporary)

    def _content(self, name: str) -> bytes:
        return b"".join(self.read(name))

    def _is_published(self, parts: Sequence[Part]) -> bool:
        return not any(self.exists(self.written(part)) for part in parts)

    def _publish(self, part: Part) -> None:
        written = self.written(part)
        if self.exists(written):
            self.move(written, part.name)
        elif not self.exists(part.name):
            raise _removed(f"{self}/{written}")

    def _merge(self, parts: Sequence[Part], name: str) -> None:
        """Concatenate the parts into one file. They are kept until the commit has succeeded."""
        gone = [part for part in parts if not self.exists(self.written(part))]
        if gone and not self.exists(name):
            raise _removed(f"{self}/{self.written(gone[0])}")
        if not gone:
            self._write(name, (block for p in parts for block in self.read(self.written(p))))

    def _write(self, name: str, blocks: Iterable[bytes], via: str = "") -> None:
        """Write a file under a temporary name, and rename it when it is complete.

        The temporary file is in the folder `via`, by default the run's temporary folder.
        """
        written = posixpath.join(via or self.own_folder, uuid.uuid4().hex)
        with self.create(written) as file:
            for block in blocks:
                file.write(block)
        self._sync_if_replacing([written])
        self.check_leader()
        self.move(written, name)

    def _roll_back(self, parts: Sequence[Part], merged: str) -> None:
        """Hide the parts of an incomplete output again, as far as possible, `_SUCCESS` first."""
        try:
            self.check_leader()
            self.remove(SUCCESS)
        except Exception:
            if self._may_exist(SUCCESS):
                return  # without its parts, the output would look complete but lack rows
        with contextlib.suppress(Exception):
            if merged:
                self.check_leader()
                self.remove(merged)
        in_parallel(self._try_to_hide, parts)
        with contextlib.suppress(Exception):
            if self.file_list and not any(self.exists(part.name) for part in parts):
                self.unmark(FILES)

    def _try_to_hide(self, part: Part) -> None:
        with contextlib.suppress(Exception):
            if self.exists(part.name):
                self.check_leader()
                self.move(part.name, self.written(part))

    def _may_exist(self, name: str) -> bool:
        try:
            return self.exists(name)
        except Exception:
            return True


class TreePartWriter:
    """Writes a part to `_temporary`."""

    def __init__(self, tree: TreeOutput, name: str, written: str) -> None:
        self._tree = tree
        self._part = Part(name, os.fsencode(written), 0, 0)
        self._file = tree.create(tree.written(self._part))
        self._size_bytes = 0
        self._records = 0

    def write(self, data: bytes, records: int) -> None:
        self._file.write(data)
        self._size_bytes += len(data)
        self._records += records

    def close(self) -> Part:
        self._file.close()
        return Part(self._part.name, self._part.token, self._size_bytes, self._records)

    def abort(self) -> None:
        with contextlib.suppress(Exception):
            self._file.close()
        with contextlib.suppress(Exception):
            self._tree.remove(self._tree.written(self._part))


def temporary_folder(update: str) -> str:
    """Return the folder name for unfinished files. Each table update has its own."""
    return f"{TEMPORARY}-{tag_for(update)}" if update else TEMPORARY


def partitions_around(name: str) -> Iterator[str]:
    """Yield the partition folders that contain a file, innermost first.

    >>> list(partitions_around("_backup/year=2024/town=Rome/part-00000"))
    ['_backup/year=2024/town=Rome', '_backup/year=2024']
    """
    while "=" in (name := name.rpartition("/")[0]).rpartition("/")[2]:
        yield name


def _for_each_file(change: Callable[[str], None], names: Iterable[str]) -> None:
    """Change files in parallel, except that `_SUCCESS` and `_FILES` keep their place in the order.

    Those two describe the other files, so a crash must not leave them beside the wrong files.
    """
    for marker, group in itertools.groupby(names, lambda name: name in (SUCCESS, FILES) and name):
        if marker:
            change(marker)
        else:
            in_parallel(change, group)


def _backup(run: str) -> str:
    return f"_backup-{run}"


def _removed(path: str) -> JobError:
    return JobError(f"{path} is gone: another process has removed it; run the job again")
