"""The interface of output folders.

Attempts write parts that are not visible. `commit` makes the parts of the successful attempts
visible under their final names, then writes `_SUCCESS` (a summary as JSON), which marks the output
as complete. `discard` deletes a part that is not needed.

`replace` commits to a folder that contains an older output, which is deleted only after the
new `_SUCCESS` is written.

The marker `_PUBLISHING` is written before the first visible change. Readers refuse a folder
with that marker and no `_SUCCESS`, except during an append (`appends`). The marker is removed when
`commit`, `retract` or `recover` ends.

A partitioned output without rows contains only `_SUCCESS`, and can be read as an empty input.
"""

import contextlib
import json
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Protocol

import mapreduce.data.outputs.appends as appends
import mapreduce.data.outputs.file_list as file_list
import mapreduce.data.outputs.ownership as ownership
from dynamo import foreign
from dynamo.errors import DynamoError
from mapreduce.data.locations import PUBLISHING, SUCCESS
from mapreduce.data.outputs.home import Home
from mapreduce.data.outputs.parts import Choice, Part, is_part, made_by_commit
from mapreduce.errors import OutputExists


class PartWriter(Protocol):
    """Writes one part, which is not visible yet. End it with `close` or `abort`."""

    def write(self, data: bytes, records: int) -> None:
        """Append `data`, which contains this number of records."""

    def close(self) -> Part:
        """Store the part. If this fails, call `abort`."""

    def abort(self) -> None:
        """Delete everything that was written. Raises no errors."""


class Output(ABC):
    """The output folder of one job."""

    on_wait: Callable[[str], object] = staticmethod(lambda reason: None)
    """Called with a description of the lock that a commit waits for, and with "" afterwards."""
    update = ""
    """The run's id if it updates an existing table (see `updates`), and otherwise "".

    Other runs may write to such a table at the same time.
    """
    writer = ""
    """A unique id of the writing run, which gives it its own folder under `_temporary`."""
    home = Home()
    """Where a task's files in the store have one of their copies."""
    file_list = b""
    """The content of `_FILES`, which lists user-named output files and is written before them."""

    def locked(self) -> contextlib.AbstractContextManager[bool]:
        """Return a reentrant context manager that keeps other processes from committing here.

        It yields False if the storage can't guarantee that. The store needs no lock for table
        updates, because the master commits them one at a time.
        """
        return contextlib.nullcontext(bool(self.update))

    def claimed(self) -> contextlib.AbstractContextManager[None]:
        """Return a context manager that marks the run's temporary files as in use.

        If this process dies inside it, those files don't block the next run. Only local
        folders support this; see `claims`.
        """
        return contextlib.nullcontext()

    def leftover_warnings(self) -> list[str]:
        """Return warnings about the unfinished files that `claimed` can't safely delete."""
        return []

    def check_distinct(self, new: Iterable[str], old: Iterable[str] = ()) -> None:  # noqa: B027
        """Raise `JobError` if a new name collides with another, as on a case-insensitive disk."""

    @abstractmethod
    def check_absent(self) -> None:
        """Raise `OutputExists` if the folder is not empty, and `JobError` if it is not writable."""

    @abstractmethod
    def check_writable(self) -> None:
        """Raise `JobError` if the folder is not writable."""

    def check_free(self, overwrite: bool) -> list[str]:
        """Check that a job may write here, and return the folder's existing entries.

        The folder must be empty or, with `overwrite`, contain only a job's output.
        """
        if not overwrite:
            self.check_absent()
            return []
        entries = self.entries()
        job_files = self.listed_names() if file_list.FILES in entries else None
        entries = entries if job_files is None else self.all_entries()
        ownership.check(str(self), entries, is_table=bool(self.update), listed=job_files)
        self.check_writable()
        return entries

    def check_unused(self, names: Iterable[str]) -> None:
        """Raise `OutputExists` if a first commit of `names` would replace a user's file.

        Files beside a marker are from a commit, which `commit` itself repeats or refuses.
        """
        # A commit writes `_PUBLISHING` before its parts, and `_SUCCESS` before it removes that
        # marker. Reading in this order therefore can't miss both markers.
        if (used := self._existing(names)) and not any(map(self.exists, (PUBLISHING, SUCCESS))):
            raise OutputExists(f"{self}/{min(used)}")

    def _existing(self, names: Iterable[str]) -> set[str]:
        return set(names).intersection(self.names())

    @abstractmethod
    def entries(self) -> list[str]:
        """Return the names of the files and subfolders, or the output's path if it is a file."""

    def all_entries(self) -> list[str]:
        """Return the `entries` recursively, where the storage supports the "files" format."""
        return self.entries()

    def listed_names(self) -> set[str] | None:
        """Return the file names listed in `_FILES`, or None if there is no such list."""
        has_list = self.exists(file_list.FILES)
        return file_list.decoded(b"".join(self.read(file_list.FILES))) if has_list else None

    def made(self, is_chosen: Choice = is_part) -> list[str]:
        """Return the files that a commit created, in the order in which to remove them."""
        names = self.names()
        if file_list.FILES not in names or (job_files := self.listed_names()) is None:
            return made_by_commit(names, is_chosen)
        success = [SUCCESS] if SUCCESS in names else []
        return [*success, *sorted(job_files.intersection(self.all_entries())), file_list.FILES]

    def written_by_commit(self, merged: str | None, is_new: Choice = is_part) -> list[str]:
        """Return `made(is_new)` without a user's merged files, and warn that they are kept.

        `merged` is the argument that `commit` received. If it is None, as in the backup of an
        earlier release, every merged file is taken for the commit's.
        """
        names = self.made(is_new)
        if merged is None or file_list.FILES in names:
            return names
        kept = ownership.merged_files(names) - {merged}
        return list(foreign.skip(str(self), names, lambda name: name not in kept))

    def keep_times(self, parts: Iterable[Part]) -> None:  # noqa: B027 - optional for subclasses
        """Preserve the timestamps of existing files that `parts` replace with identical bytes."""

    @abstractmethod
    def open(self, name: str, attempt: str) -> PartWriter:
        """Start writing a part whose final name is `name`."""

    def write(self, name: str, attempt: str, blocks: Iterable[tuple[bytes, int]]) -> Part:
        """Store one uncommitted part, given as pairs of bytes and their number of records."""
        writer = self.open(name, attempt)
        try:
            for block, records in blocks:
                writer.write(block, records)
            return writer.close()
        except BaseException:
            writer.abort()
            raise

    @abstractmethod
    def commit(self, parts: Sequence[Part], summary: Mapping[str, Any], merged: str = "") -> None:
        """Make all parts visible, then write `_SUCCESS`.

        With `merged`, the parts of the main output are concatenated in the given order into one
        file with that name. Parts of named outputs keep their names. Raises `OutputExists` if the
        folder has the `_SUCCESS` of another job.

        After a failure the commit can be repeated. In the store, some parts may be visible after a
        failure: if you don't repeat the commit, call `retract`. In a file system they are hidden
        again automatically.
        """

    def commit_intermediate(self, parts: Sequence[Part], summary: Mapping[str, Any]) -> None:
        """Commit a step's output to a folder of the run, which only the run's later steps read.

        Those steps begin after this call has returned, so it may skip the requests that protect
        readers and other jobs. After a failure, repeat the call or call `retract`.
        """
        self.commit(parts, summary)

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
        """Replace an older output: move it to a backup, commit, and delete the backup.

        Raises `OutputExists` if the output is another job's, unless `of_any_job` is set.
        If `old` is given, only those files are replaced.

        After a failure any process can repeat this, or call `recover` to get the old output back.
        """
        previous = self.summary()
        if not of_any_job and previous is not None and previous.get("job") != summary.get("job"):
            raise OutputExists(str(self))
        if not self.is_replaced_by(run):
            self.mark(PUBLISHING, appends.marker(summary))
            self.back_up(run, old, merged)
        self.commit(parts, {**summary, "run": run}, merged)
        with contextlib.suppress(DynamoError, OSError):  # `recover` tries it again
            self.drop_backup(run)

    def is_replaced_by(self, run: str) -> bool:
        """Return whether the folder contains the complete output of `run`'s `replace`."""
        return (self.summary() or {}).get("run") == run

    def recover(self, run: str, late: Iterable[str] = (), is_new: Choice = is_part) -> None:
        """Clean up after a `replace` that may have been interrupted. This is idempotent.

        Afterwards the folder contains the new output if that was complete, and else the old.
        `late` is as in `retract`. `is_new` must be false for the parts that were not replaced.
        """
        if not self.exists(SUCCESS):
            self.restore_backup(run, late, is_new)
        self.unmark()
        self.drop_backup(run)

    @abstractmethod
    def mark(self, name: str = PUBLISHING, content: bytes = b"") -> None:
        """Write a marker file. The default one tells readers that files are about to change."""

    @abstractmethod
    def unmark(self, name: str = PUBLISHING) -> None:
        """Delete a marker file, if it exists."""

    @abstractmethod
    def has_backup(self, run: str) -> bool:
        """Return whether `run` has a backup, which exists before the first old file is moved."""

    @abstractmethod
    def back_up(self, run: str, old: Sequence[str] | None = None, merged: str = "") -> None:
        """Move the old output to a hidden backup, `_SUCCESS` first.

        The backup records `merged`, so that any process can tell the run's file from a user's.
        A repeated call does not touch the files that `run` has published meanwhile.
        """

    @abstractmethod
    def restore_backup(self, run: str, late: Iterable[str] = (), is_new: Choice = is_part) -> None:
        """Undo `back_up` and any unfinished commit, restoring the old `_SUCCESS` last."""

    @abstractmethod
    def drop_backup(self, run: str) -> None:
        """Delete the backup, if there is one."""

    @abstractmethod
    def retract(self, late: Iterable[str] = (), merged: str | None = None) -> None:
        """Delete everything that an unfinished commit has made visible.

        The folder was empty when the job started. Files that a commit does not create are kept.
        `late` names files that a former leader may still be about to publish. In the store,
        such delayed writes have no effect after this call. `merged` is as in `written_by_commit`.
        """

    @abstractmethod
    def exists(self, name: str) -> bool: ...

    @abstractmethod
    def remove(self, name: str) -> None:
        """Delete a file. In a file system, a missing file is not an error."""

    @abstractmethod
    def read_part(self, part: Part) -> Iterator[bytes]:
        """Yield the bytes of a part that has not been committed yet."""

    def read_published(self, part: Part) -> Iterator[bytes]:
        """Yield the bytes of a part that has been committed as a file of its own."""
        return self.read(part.name)

    @abstractmethod
    def discard(self, part: Part) -> None:
        """Delete a part that will not be committed. It may already be deleted."""

    @abstractmethod
    def abandon(self) -> None:
        """Delete this run's temporary files after it has ended, but not other runs' files."""

    @abstractmethod
    def files(self) -> dict[str, int]:
        """Return the size in bytes of each visible file, sorted by name."""

    def names(self) -> list[str]:
        """Return the names of the visible files, sorted."""
        return list(self.files())

    @abstractmethod
    def read(self, name: str) -> Iterator[bytes]:
        """Yield the bytes of a visible file."""

    def summary(self) -> dict[str, Any] | None:
        """Return the JSON summary in `_SUCCESS`, or None if the output is incomplete.

        The summary is empty if another program wrote `_SUCCESS` in its own format.
        """
        if (content := self._read_success()) is None:
            return None
        try:
            summary = json.loads(content)
        except ValueError:
            return {}
        return summary if isinstance(summary, dict) else {}

    def _read_success(self) -> bytes | None:
        """Return the content of `_SUCCESS`, or None if there is no such file."""
        return b"".join(self.read(SUCCESS)) if self.exists(SUCCESS) else None


def as_json(summary: Mapping[str, Any]) -> bytes:
    return json.dumps(summary, indent=2, sort_keys=True).encode() + b"\n"
