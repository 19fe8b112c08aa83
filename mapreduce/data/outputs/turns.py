"""Commits that change an output take turns, and the next one cleans up after one that has died.

From before its first change until after its last, a commit holds the folder's lock, and is named in
the file `_UPDATE`. Whoever gets the lock and finds that file knows that the commit is dead, and
completes or undoes it. Without a lock nobody knows, so the commit is left alone.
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
    """The content of `_UPDATE`."""

    run: _Run = ""
    """The run that updates the table."""
    schemas: dict[str, list[str]] = {}
    """Those of the table after the update."""
    replacing: _Run = ""
    """Instead, the run that replaces the whole output. Earlier releases can't undo that."""

    @property
    def writer(self) -> str:
        return self.run or self.replacing


def begun_in(folder: Output) -> Begun | None:
    if not folder.exists(UPDATE):
        return None
    try:
        return msgspec.json.decode(b"".join(folder.read(UPDATE)), type=Begun)
    except msgspec.DecodeError:  # its writer died before any change
        return Begun()


@contextlib.contextmanager
def alone(folder: Output, run: str) -> Iterator[None]:
    """A block in which no commit but that of `run` is in progress. Raises `JobError` if one may
    be."""
    with folder.locked() as is_exclusive:
        if (begun := begun_in(folder)) and begun.writer != run:
            if not (is_exclusive or folder.is_replaced_by(begun.writer)):
                raise JobError(
                    f"another job is committing to {folder}, or has died then, and this file "
                    "system has no locks that tell which: wait for that job; if it has died, "
                    f"restore {folder}/_backup-{begun.writer} as in "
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
    """Before a job lists its inputs, among which the folder may be. Waits for a living commit."""
    if folder.exists(UPDATE):
        with folder.locked() as is_exclusive:
            if is_exclusive and (begun := begun_in(folder)):
                settle(folder, begun)


@contextlib.contextmanager
def replacing(folder: Output, run: str, check: Callable[[], None]) -> Iterator[None]:
    """The turn of a run that calls `Output.replace` for the whole output. `check` is called before
    the first change, so not when the commit is repeated."""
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
    """Clean up after the commit of `run`, which may have stopped anywhere, and after no other."""
    if folder.update and not folder.exists(UPDATE):
        return
    with folder.locked():
        begun = begun_in(folder)
        if begun and begun.writer in (run, ""):
            settle(folder, begun, late)
        elif not folder.update:
            if folder.has_backup(run) or not (begun or _is_half(folder)):
                folder.recover(run, late)
            else:  # the marks are another commit's
                folder.drop_backup(run)


def _is_half(folder: Output) -> bool:
    return not folder.exists(SUCCESS) and bool(folder.made())
