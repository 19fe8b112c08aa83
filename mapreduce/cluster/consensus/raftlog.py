"""The persistent state of a master in Raft: its log, term and vote.

`RaftLog` replaces pysyncobj's own journal, a sparse memory-mapped file that has no checksums and
kills the process when the disk is full. It has the same methods, and uses `raftfile`'s format.

Every change is synced to disk before it is sent or committed (`flush`), because a master that
forgot its vote in a power failure could vote twice in one term. If the disk is full or fails,
`flush` blocks, so the master looks paused to the other masters.

A master whose log is corrupt or lost has forgotten votes and entries, so it must not vote until
it has caught up (`must_catch_up`). It rejoins with a term above any in which it may have voted.
Once it has received an entry from that term or a later one, it knows all decisions.
"""

import os
import time
from collections.abc import Callable
from pathlib import Path
from threading import Event
from typing import Any

from dynamo.system.atomic import sync_folder
from mapreduce.cluster.consensus.raftfile import (
    FORMAT,
    HEAD_BYTES,
    MAGIC,
    Appended,
    Change,
    Format,
    Kept,
    Vote,
    first_needed,
    load,
    record,
)

RESERVED_BYTES = 1 << 20
"""The space preallocated in the log file, so that thousands of decisions fit on a full disk."""
REWRITTEN_BYTES = 4 << 20
"""The log file is compacted when it reaches twice its last compacted size plus this many bytes."""
RETRY_S = 0.5


class RaftLog:
    """A master's durable Raft log, stored in `folder` and used from pysyncobj's thread.

    `on_trouble` is called in that thread with the reason when the log can't be written, and with ""
    when it can be written again. Raises `OSError` if the folder can't be used at all, and
    `UnknownFormat` if a later release has written to it.
    """

    def __init__(self, folder: Path, on_trouble: Callable[[str], None] = lambda trouble: None):
        self._path = folder / "raft.journal"
        self._on_trouble = on_trouble
        self._closing = Event()
        self._file = -1
        self._end = self._reserved = self._rewrite_at = 0
        self._unwritten = bytearray()
        self._trouble = ""
        contents = load(folder)
        self._entries = contents.entries
        self._vote = contents.vote
        self.damage = contents.damage
        if self.damage:
            # The time in milliseconds exceeds any term that this master may have forgotten.
            joined = max(self._vote.term + 1, time.time_ns() // 1_000_000)
            self._vote = Vote(joined, None, joined)
        if contents.end:
            self._continue_at(contents.end)
            if contents.format < FORMAT:
                self._append(Format(FORMAT))
        else:
            self._begin_file()
        if position := first_needed(folder, self._entries):
            self.deleteEntriesTo(position)

    @property
    def must_catch_up(self) -> bool:
        """True while this master may lack entries that it has acknowledged."""
        return bool(self._vote.joined) and self._last_term < self._vote.joined

    @property
    def _last_term(self) -> int:
        return self._entries[-1][2] if self._entries else 0

    def flush(self) -> None:
        """Sync all changes to disk, retrying until that succeeds or the log is closed."""
        while self._unwritten or self._trouble:
            try:
                self._write()
            except OSError as error:
                self._fail(error)
                if self._closing.wait(RETRY_S):
                    raise
            else:
                if self._trouble:
                    self._trouble = ""
                    self._on_trouble("")

    def close(self) -> None:
        """Make a `flush` that is retrying raise its error. This may be called from any thread."""
        self._closing.set()

    # The journal interface that pysyncobj calls --------------------------------------------------

    def __len__(self) -> int:
        return len(self._entries)

    def __getitem__(self, position: Any) -> Any:
        return self._entries[position]

    def add(self, command: bytes, index: int, term: int) -> None:
        self._entries.append((command, index, term))
        self._append(Appended(index, term, command))

    def clear(self) -> None:
        self._keep(0, 0)

    def deleteEntriesFrom(self, position: int) -> None:  # noqa: N802
        self._keep(0, position)

    def deleteEntriesTo(self, position: int) -> None:  # noqa: N802
        self._keep(position, len(self._entries))

    def setCurrentTerm(self, term: int, candidate: str | None) -> None:  # noqa: N802
        self._vote = Vote(term, candidate, self._vote.joined)
        self._append(self._vote)

    def getCurrentTerm(self) -> int:  # noqa: N802
        return self._vote.term

    def getVotedForNodeId(self) -> str | None:  # noqa: N802
        return self._vote.candidate

    def setRaftCommitIndex(self, index: int) -> None:  # noqa: N802
        """Sync the log, because pysyncobj calls this method just before it applies entries.

        The commit index is not stored. After a restart, the leader supplies it.
        """
        self.flush()

    def getRaftCommitIndex(self) -> int:  # noqa: N802
        return self._entries[0][1] if self._entries else 1

    def onOneSecondTimer(self) -> None:  # noqa: N802
        pass

    def _destroy(self) -> None:
        self._closing.set()
        try:
            self.flush()
        except OSError:
            pass  # unwritten changes were never acknowledged, so they may be lost
        finally:
            if self._file >= 0:
                os.close(self._file)
                self._file = -1

    # Writing the log file ------------------------------------------------------------------------

    def _continue_at(self, end: int) -> None:
        """Open the existing log file for appending at offset `end`."""
        self._file = os.open(self._path, os.O_RDWR | os.O_CLOEXEC)
        self._end = end
        self._reserved = os.fstat(self._file).st_size
        self._rewrite_at = REWRITTEN_BYTES
        if os.pread(self._file, HEAD_BYTES, end).strip(b"\0"):  # an incomplete record
            os.ftruncate(self._file, end)
            self._reserved = end
        os.fsync(self._file)  # the last process may have died between a write and its sync
        sync_folder(self._path.parent)

    def _begin_file(self) -> None:
        is_first = not (self._entries or self.damage)
        try:
            self._rewrite()
            sync_folder(self._path.parent)
            sync_folder(self._path.parent.parent)  # the folder itself may be new
            # Delete any vote file that is left from pysyncobj's own journal format.
            self._path.with_name("raft.journal.meta").unlink(missing_ok=True)
        except OSError as error:
            if is_first:
                raise
            self._fail(error)

    def _keep(self, first: int, stop: int) -> None:
        self._entries = self._entries[first:stop]
        self._append(Kept(first, stop))

    def _append(self, change: Change) -> None:
        self._unwritten += record(change)

    def _fail(self, error: OSError) -> None:
        """Report a failed write, and make the next write replace the possibly corrupt file."""
        self._rewrite_at = 0
        if not self._trouble:
            self._trouble = f"can't write {self._path}: {error.strerror}"
            self._on_trouble(self._trouble)

    def _write(self) -> None:
        if self._end >= self._rewrite_at:
            try:
                self._rewrite()
            except OSError:
                if self._trouble:
                    raise
            else:
                sync_folder(self._path.parent)
                return
        end = self._end + len(self._unwritten)
        self._reserve(end)
        _write_at(self._file, self._unwritten, self._end)
        os.fsync(self._file)
        self._end = end
        self._unwritten.clear()

    def _reserve(self, end: int) -> None:
        """Allocate space up to `end`, and `RESERVED_BYTES` more if the disk has it."""
        if end + RESERVED_BYTES // 2 > self._reserved:
            try:
                _allocate(self._file, end + RESERVED_BYTES)
                self._reserved = end + RESERVED_BYTES
            except OSError:
                if end > self._reserved:
                    raise

    def _rewrite(self) -> None:
        """Atomically replace the log file with a compacted one. The caller must sync the folder."""
        entries = [record(Appended(index, term, command)) for command, index, term in self._entries]
        contents = b"".join([MAGIC, record(Format(FORMAT)), record(self._vote), *entries])
        path = self._path.with_suffix(".new")
        file = os.open(path, os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o666)
        try:
            _allocate(file, len(contents) + RESERVED_BYTES)
            _write_at(file, contents, 0)
            os.fsync(file)
            path.replace(self._path)
        except OSError:
            os.close(file)
            path.unlink(missing_ok=True)
            raise
        if self._file >= 0:
            os.close(self._file)
        self._file = file
        self._end = len(contents)
        self._reserved = self._end + RESERVED_BYTES
        self._rewrite_at = 2 * self._end + REWRITTEN_BYTES
        self._unwritten.clear()


def _allocate(file: int, size_bytes: int) -> None:
    """Extend a file to `size_bytes` with zeros, allocating real disk space instead of a hole."""
    if hasattr(os, "posix_fallocate"):
        os.posix_fallocate(file, 0, size_bytes)
    else:  # macOS
        end = os.fstat(file).st_size
        _write_at(file, bytes(max(0, size_bytes - end)), end)


def _write_at(file: int, data: bytes | bytearray, offset: int) -> None:
    left = memoryview(data)
    while left:
        written = os.pwrite(file, left, offset)
        left = left[written:]
        offset = offset + written
