"""Updates of a table: commits that add files to a folder, and may replace some of its partitions.

An update is an `Output.replace` of only some files. The new files' names contain the run's
tag, so they never collide with older files, and a rollback can identify them.

The updates of a table run one at a time (`commit_locking`).
"""

import contextlib
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any

import msgspec

import mapreduce.data.outputs.appends as appends
import mapreduce.data.outputs.commit_locking as commit_locking
import mapreduce.data.outputs.partition_checks as partition_checks
from dynamo.errors import DynamoError
from mapreduce.data.formats import hive, partition_types, string_columns
from mapreduce.data.locations import PUBLISHING, SUCCESS, UPDATE
from mapreduce.data.outputs.contract import Output
from mapreduce.data.outputs.parts import (
    Choice,
    Part,
    holds_output,
    is_main,
    made_by_commit,
    tag_for,
    tag_in,
)
from mapreduce.errors import JobError

Schemas = dict[str, list[str]]
"""Maps each `Part.schema` in a table to the run tags of the files with that schema.

It is stored in `_SUCCESS` as "schemas", so that an update need not open the older files.
"""


class BegunUpdate(commit_locking.Begun, frozen=True):
    """The content of `_UPDATE` during a table update."""

    log: appends.Log | None = None
    """The log that the commit extends, if it replaces no file.

    A repeated commit can't work this out again, because the old `_SUCCESS` may have been moved.
    """
    partition_kinds: dict[str, str] = msgspec.field(default_factory=dict)
    """The record of the partition columns' types after the update, if the table has one."""
    kept_strings: set[int] = msgspec.field(default_factory=set)
    """The table's record of `string_columns` before the update, if the update keeps any files."""


class KnownFiles:
    """A cached listing of a table's files.

    A table may have thousands of folders, so it is listed again only after another commit.
    """

    def __init__(self) -> None:
        self._summary: dict[str, Any] | None = None
        self._sizes: dict[str, int] = {}

    def sizes_in(self, folder: Output) -> dict[str, int]:
        """Return `folder.files()`, cached until `_SUCCESS` changes. Hold the folder's lock."""
        summary = folder.summary()
        if not summary or summary != self._summary:
            self._sizes = folder.files()
            self._summary = summary
        return self._sizes


class TableUpdate:
    """A commit that adds the files of the run `folder.update` to a table.

    With `replaces_partitions`, older files are deleted from the partitions that get new files.
    """

    def __init__(
        self, folder: Output, known: KnownFiles | None = None, *, replaces_partitions: bool = False
    ) -> None:
        self.folder = folder
        self._run = folder.update
        self._known = known or KnownFiles()
        self._replaces_partitions = replaces_partitions
        self.files: dict[str, int] = {}
        """The size of each file in the table, as of when `alone` took the lock."""

    @contextlib.contextmanager
    def alone(self) -> Iterator[None]:
        """Exclude other commits during the block, and refresh `files`."""
        with commit_locking.commit_lock(self.folder, self._run):
            self.files = self._known.sizes_in(self.folder)
            yield

    def is_replaced(self, parts: Iterable[Part]) -> Choice:
        """Return a predicate for the names of the older files that `parts` replace."""
        replaced = self._replaced_folders(parts)
        tag = tag_for(self._run)
        return lambda name: (
            holds_output(name) and tag_in(name) != tag and hive.partition_of(name) in replaced
        )

    def kept(self, parts: Iterable[Part]) -> dict[str, int]:
        """Return the sizes, by name, of the table's data files that `parts` don't replace."""
        replaced = self._replaced_folders(parts)
        return {
            name: size_bytes
            for name, size_bytes in self.files.items()
            if holds_output(name) and hive.partition_of(name) not in replaced
        }

    def partition_kinds(self, parts: Sequence[Part], own: dict[str, str]) -> dict[str, str]:
        """Return the table's record after the commit. `own` is the record for `parts` alone.

        Raises `JobError` if the values of the new folders don't suit those of the kept folders.
        """
        if not (kept := self.kept(parts)):
            return own
        recorded = dict(partition_types.record_in(self.folder.summary()))
        return partition_checks.after_update(str(self.folder), recorded, kept, parts)

    def known_schemas(self) -> Schemas:
        with contextlib.suppress(msgspec.ValidationError):
            return msgspec.convert((self.folder.summary() or {}).get("schemas", {}), Schemas)
        return {}

    def commit(
        self, parts: Sequence[Part], summary: Mapping[str, Any], check: Callable[[], Schemas]
    ) -> None:
        """Publish the parts, whose names must contain the run's tag.

        After a failure this can be repeated, or undone with `commit_locking.recover`. `check` is
        called before the first change. It raises unless the parts fit the table, and returns the
        schemas that the table will have.
        """
        folder = self.folder
        run = self._run
        with self.alone():
            old = made_by_commit(self.files, self.is_replaced(parts))
            if folder.exists(UPDATE):  # `alone` has settled the commits of other runs
                begun = msgspec.json.decode(b"".join(folder.read(UPDATE)), type=BegunUpdate)
            else:
                if folder.is_replaced_by(run) or (not parts and folder.exists(SUCCESS)):
                    return
                self._check_complete()
                folder.check_distinct((part.name for part in parts), self.files)
                kinds = self.partition_kinds(parts, dict(partition_types.record_in(summary)))
                strings = string_columns.record_in(folder.summary() if self.kept(parts) else None)
                begun = BegunUpdate(
                    run, check(), log=self._log(old), partition_kinds=kinds, kept_strings=strings
                )
                folder.mark(UPDATE, msgspec.json.encode(begun))
            complete = {**summary, "schemas": begun.schemas}
            complete.pop(partition_types.FIELD, None)
            if begun.partition_kinds:
                complete[partition_types.FIELD] = begun.partition_kinds
            if strings := begun.kept_strings | string_columns.record_in(summary):
                complete[string_columns.FIELD] = sorted(strings)
            if begun.log:
                complete[appends.FIELD] = msgspec.to_builtins(begun.log)
            folder.replace(run, parts, complete, of_any_job=True, old=old)
            with contextlib.suppress(DynamoError, OSError):  # the next update tries it again
                commit_locking.settle(folder, begun)

    def _log(self, old: Sequence[str]) -> appends.Log | None:
        """Return the log that a commit records if it replaces only the files `old`."""
        previous = self.folder.summary()
        if previous is None or any(name != SUCCESS for name in old):
            return None
        return appends.extended(previous, tag_for(self._run))

    def _check_complete(self) -> None:
        if self.folder.exists(PUBLISHING) and not self.folder.exists(SUCCESS):
            raise JobError(
                f"another job is publishing its output in {self.folder}, or died while doing so, "
                "and files may be missing: wait for that job, or run it again; old files may be in "
                f"{self.folder}/_backup-* (docs/guides/tables.md#after-a-killed-commit)"
            )

    def _replaced_folders(self, parts: Iterable[Part]) -> Collection[str]:
        names = (part.name for part in parts if self._replaces_partitions)
        return {hive.partition_of(name) for name in names if is_main(name)}
