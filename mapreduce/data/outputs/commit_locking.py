"""Serializes the commits to an output folder, and cleans up after one that has crashed.

Throughout its changes, a commit holds the folder's lock and is recorded in `_UPDATE`. A
process that gets the lock and finds that file knows that the commit has died, and completes
or undoes it. On a file system without locks that is unknown, so the commit is left alone.
"""

import contextlib
from collections.abc import Callable, Iterable, Iterator
from typing import Annotated

import msgspec

from dynamo.errors import DynamoError
from mapreduce.data.locations import SUCCESS, UPDATE
from mapreduce.data.outputs.contract import Output
from mapreduce.data.outputs.parts import tag_for, tag_in
from mapreduce.errors import JobError

_Run = Annotated[str, msgspec.Meta(pattern=r"\A[^/:]*\Z")]


class Begun(msgspec.Struct, frozen=True):
    """A record of the commit in progress, stored in the output folder's `_UPDATE` file."""

    run: _Run = ""
    """The run that updates the table."""
    schemas: dict[str, list[str]] = {}
    """The table's schemas after the update, each with the tags of the files that have it."""
    replacing: _Run = ""
    """The run that replaces the whole output, set instead of `run`."""

    @property
    def writer(self) -> str:
        return self.run or self.replacing


def begun_in(folder: Output) -> Begun | None:
    if not folder.exists(UPDATE):
        return None
    try:
        return msgspec.json.decode(b"".join(folder.read(UPDATE)), type=Begun)
    except msgspec.DecodeError:  # the commit died while writing `_UPDATE`, before any change
        return Begun()


@contextlib.contextmanager
def commit_lock(folder: Output, run: str) -> Iterator[None]:
    """Lock a folder for `run`'s commit, first cleaning up after any dead commit.

    Raises `JobError` if the file system has no locks and another commit may be in progress.
    """
    with folder.locked() as is_exclusive:
        if (begun := begun_in(folder)) and begun.writer != run:
            if not (is_exclusive or folder.is_replaced_by(begun.writer)):
                raise JobError(
                    f"another job is committing to {folder}, or died during its commit, and this "
                    "file system has no locks that could show whether that job is alive: wait for "
                    f"that job; if it has died, restore {folder}/_backup-{begun.writer} as in "
                    "docs/guides/tables.md#after-a-killed-commit"
                )
            settle(folder, begun)
        yield


def settle(folder: Output, begun: Begun, late: Iterable[str] = ()) -> None:
    """Keep a commit if it is complete, and else undo it. `late` is as in `Output.retract`."""
    if begun.run:
        tag = tag_for(begun.run)
        folder.recover(begun.run, late, is_new=lambda name: tag_in(name) == tag)
    elif begun.replacing:
        folder.recover(begun.replacing, late)
    folder.unmark(UPDATE)


def settle_dead(folder: Output) -> None:
    """Finish or undo a dead commit to a folder, or wait for a live one.

    This is called before a job lists its inputs, because they may include its output folder.
    """
    if folder.exists(UPDATE):
        with folder.locked() as is_exclusive:
            if is_exclusive and (begun := begun_in(folder)):
                settle(folder, begun)


@contextlib.contextmanager
def replacing(folder: Output, run: str, check: Callable[[], None]) -> Iterator[None]:
    """Lock a folder and record `run` in `_UPDATE` while the block replaces the whole output.

    `check` is called before the first change, but not when an interrupted commit is resumed.
    """
    with folder.locked() as is_exclusive:
        if is_exclusive and (begun := begun_in(folder)) and begun.writer != run:
            settle(folder, begun)
        if not (folder.has_backup(run) or folder.is_replaced_by(run)):
            check()
        if is_exclusive and not folder.exists(UPDATE):
            folder.mark(UPDATE, msgspec.json.encode(Begun(replacing=run)))
        yield
        if is_exclusive:
            with contextlib.suppress(DynamoError, OSError):  # `recover` tries it again
                folder.unmark(UPDATE)


def recover(folder: Output, run: str, late: Iterable[str] = ()) -> None:
    """Clean up after `run`'s possibly interrupted commit, leaving other commits untouched."""
    if folder.update and not folder.exists(UPDATE):
        return
    with folder.locked():
        begun = begun_in(folder)
        if begun and begun.writer in (run, ""):
            settle(folder, begun, late)
        elif not folder.update:
            if folder.has_backup(run) or not (begun or _is_half(folder)):
                folder.recover(run, late)
            else:  # keep the marker files, which belong to another run's commit
                folder.drop_backup(run)


def finish(folder: Output, run: str) -> None:
    """Delete what is left of `run`'s successful commit.

    Unlike `recover`, this never restores the old output, even if the new output is gone by now.
    """
    if folder.update and not folder.exists(UPDATE):
        return
    with folder.locked():
        if folder.has_backup(run) and folder.is_replaced_by(run):
            folder.unmark()
        folder.drop_backup(run)
        if (begun := begun_in(folder)) and begun.writer == run:
            folder.unmark(UPDATE)


def _is_half(folder: Output) -> bool:
    return not folder.exists(SUCCESS) and bool(folder.made())
