"""The interface of output folders.

Attempts write parts that are not visible. `commit` makes the parts of the successful attempts
visible under their final names, then writes `_SUCCESS` (a summary as JSON), which marks the output
as complete. `discard` deletes a part that is not needed.

`replace` commits to a folder that has an older output. That one is deleted only after the new
`_SUCCESS` is written.

Before the first visible change the folder gets the mark `_PUBLISHING`, and readers refuse it while
it has no `_SUCCESS`. The mark stays until the commit is complete, or `retract` or `recover` is.
"""

import contextlib
import json
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Protocol

import mapreduce.data.outputs.listed as listed
import mapreduce.data.outputs.ownership as ownership
from dynamo.errors import DynamoError
from mapreduce.data.locations import PUBLISHING, SUCCESS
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
    """A commit tells this what it waits for, and "" when it continues."""
    update = ""
    """The run, if it updates the folder as a table (`updates`). Then other runs may write there at
    the same time."""
    writer = ""
    """Names the run, and no other. In a file system each has a folder for its unfinished files."""
    file_list = b""
    """If the user has named the files: the `_FILES` that a commit writes before them."""

    def locked(self) -> contextlib.AbstractContextManager[bool]:
        """A block in which no other process commits here; it gives False if the place can't ensure
        that. It may be nested. In the store, the master lets one update at a time come here."""
        return contextlib.nullcontext(bool(self.update))

    def claimed(self) -> contextlib.AbstractContextManager[None]:
        """A block around the whole run. If this process dies in it, the run's unfinished files are
        not in the way of the next one. Only local folders can tell that (`claims`)."""
        return contextlib.nullcontext()

    def leftover_warnings(self) -> list[str]:
        """Return warnings about the unfinished files that `claimed` can't safely delete."""
        return []

    def check_distinct(self, new: Iterable[str], old: Iterable[str] = ()) -> None:  # noqa: B027
        """Raise `JobError` if the place takes the name of a new file or folder for another one."""

    @abstractmethod
    def check_absent(self) -> None:
        """Raise `OutputExists` if the folder is not empty, and `JobError` if it is not writable."""

    @abstractmethod
    def check_writable(self) -> None:
        """Raise `JobError` if the folder is not writable."""

    def check_free(self, overwrite: bool) -> list[str]:
        """`check_absent`, or with `overwrite`: raise `JobError` unless all that the folder has is
        the output of a job. Returns the `entries`."""
        if not overwrite:
            self.check_absent()
            return []
        entries = self.entries()
        own = self.listed_names() if listed.FILES in entries else None
        entries = entries if own is None else self.all_entries()
        ownership.check(str(self), entries, is_table=bool(self.update), listed=own)
        self.check_writable()
        return entries

    @abstractmethod
    def entries(self) -> list[str]:
        """`names`, and what else is there: folders, or the output itself if it is a file."""

    def all_entries(self) -> list[str]:
        """`entries`, with the files of all folders where the format "files" can be written."""
        return self.entries()

    def listed_names(self) -> set[str] | None:
        """The names in `_FILES`; None if there is no such list."""
        has_list = self.exists(listed.FILES)
        return listed.decoded(b"".join(self.read(listed.FILES))) if has_list else None

    def made(self, is_chosen: Choice = is_part) -> list[str]:
        """The files that a commit has made, in the order in which to remove them."""
        names = self.names()
        if listed.FILES not in names or (own := self.listed_names()) is None:
            return made_by_commit(names, is_chosen)
        success = [SUCCESS] if SUCCESS in names else []
        return [*success, *sorted(own.intersection(self.all_entries())), listed.FILES]

    def keep_times(self, parts: Iterable[Part]) -> None:  # noqa: B027 - few places can
        """Give parts the times of the visible files that have their names and their bytes."""

    @abstractmethod
    def open(self, name: str, attempt: str) -> PartWriter:
        """Start writing a part whose final name is `name`."""

    def write(self, name: str, attempt: str, blocks: Iterable[tuple[bytes, int]]) -> Part:
        """Store one part, which is not visible yet. Each block has its number of records."""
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
        """Commit in the place of an older output: move that to a backup, commit, and delete the
        backup. Raises `OutputExists` if the output is another job's, unless `of_any_job`.
        With `old`, only these files are replaced.

        After a failure any process can repeat this, or call `recover` to get the old output back.
        """
        found = self.summary()
        if not of_any_job and found is not None and found.get("job") != summary.get("job"):
            raise OutputExists(str(self))
        if not self.is_replaced_by(run):
            self.mark()
            self.back_up(run, old)
        self.commit(parts, {**summary, "run": run}, merged)
        with contextlib.suppress(DynamoError, OSError):  # `recover` tries it again
            self.drop_backup(run)

    def is_replaced_by(self, run: str) -> bool:
        """True if `replace` has completed the output of `run`."""
        return (self.summary() or {}).get("run") == run

    def recover(self, run: str, late: Iterable[str] = (), is_new: Choice = is_part) -> None:
        """Clean up after a `replace` that may have stopped anywhere. Afterwards the folder has the
        new output if that was complete, and else the old one. This can be repeated.
        `late` is as in `retract`. `is_new` must be false for the parts that were not replaced."""
        if not self.exists(SUCCESS):
            self.restore_backup(run, late, is_new)
        self.unmark()
        self.drop_backup(run)

    @abstractmethod
    def mark(self, name: str = PUBLISHING, content: bytes = b"") -> None:
        """Write a mark. By default it tells readers that the files are about to change."""

    @abstractmethod
    def unmark(self, name: str = PUBLISHING) -> None:
        """Delete the mark, if there is one."""

    @abstractmethod
    def has_backup(self, run: str) -> bool:
        """True from before `back_up` moves the first file until the backup is dropped."""

    @abstractmethod
    def back_up(self, run: str, old: Sequence[str] | None = None) -> None:
        """Move the old output out of sight, `_SUCCESS` first. If it is repeated, it leaves the
        files alone that `run` has published meanwhile."""

    @abstractmethod
    def restore_backup(self, run: str, late: Iterable[str] = (), is_new: Choice = is_part) -> None:
        """Undo `back_up` and an unfinished commit after it, `_SUCCESS` last."""

    @abstractmethod
    def drop_backup(self, run: str) -> None:
        """Delete the backup, if there is one."""

    @abstractmethod
    def retract(self, late: Iterable[str] = ()) -> None:
        """Delete everything that an unfinished commit has made visible.

        The folder was empty when the job started. Files that a commit does not create are kept.
        `late` are the names of the commit's files: a former leader may still be about to publish
        them, and in the store that has no effect afterwards.
        """

    @abstractmethod
    def exists(self, name: str) -> bool: ...

    @abstractmethod
    def remove(self, name: str) -> None:
        """Delete a file. In a file system it may be missing."""

    @abstractmethod
    def read_part(self, part: Part) -> Iterator[bytes]:
        """The bytes of a part that is not visible yet."""

    @abstractmethod
    def discard(self, part: Part) -> None:
        """Delete a part that will not be committed. It may already be deleted."""

    @abstractmethod
    def abandon(self) -> None:
        """Delete leftovers of attempts after a run has ended. Those of other runs stay."""

    @abstractmethod
    def files(self) -> dict[str, int]:
        """The visible files, sorted by name: name -> size in bytes."""

    def names(self) -> list[str]:
        """The names of the visible files, sorted."""
        return list(self.files())

    @abstractmethod
    def read(self, name: str) -> Iterator[bytes]:
        """The bytes of a visible file."""

    def summary(self) -> dict[str, Any] | None:
        """The content of `_SUCCESS`; None if the output is not complete. It is empty if another
        program has written the file."""
        if not self.exists(SUCCESS):
            return None
        try:
            summary = json.loads(b"".join(self.read(SUCCESS)))
        except ValueError:
            return {}
        return summary if isinstance(summary, dict) else {}


def as_json(summary: Mapping[str, Any]) -> bytes:
    return json.dumps(summary, indent=2, sort_keys=True).encode() + b"\n"
