"""`mapreduce.context()`: how a plain function reaches the task that calls it."""

import contextlib
import functools
import os
import threading
from collections.abc import Callable, Iterator, Mapping
from contextvars import ContextVar
from pathlib import Path
from typing import Any

from mapreduce.api import Context
from mapreduce.data.locations import ITEMS, RANGE
from mapreduce.engine.plan.reject_limit import REJECTED_COUNTER, RejectLimit, TooManyRejects
from mapreduce.engine.usercode.turns import current_turn
from mapreduce.errors import JobError

REJECTED = "_rejected"
"""The named output for rejected items. Readers of the folder skip names that begin with _."""
RETRIES_COUNTER = "retried_calls"
FIRST_REJECT = "first reject of "
"""The prefix of each printed line of a rejected item's traceback. The operation's name follows."""


class FunctionContext:
    """A function's view of the task that calls it, as returned by `mapreduce.context()`."""

    def __init__(
        self, task: Context, *, keeps_rejected: bool, limit: RejectLimit | None = None
    ) -> None:
        self._task = task
        self._keeps_rejected = keeps_rejected
        self._limit = limit
        self._turn = current_turn()
        self._pid = os.getpid()
        self._reader: int | None = threading.get_ident()
        """The ID of the thread in which `input` is currently valid, or None."""
        self._call: RepeatableCall | None = None
        """The latest repeatable call in the task's own thread."""

    @property
    def params(self) -> Mapping[str, str]:
        """The job's parameters, as strings."""
        return self._task.params

    @property
    def scratch(self) -> Path | None:
        """A local folder for temporary files, deleted when the task ends."""
        return self._task.scratch

    @property
    def input(self) -> str:
        """The path of the file that the current item came from.

        For an uploaded file, this is the path of its copy in the store. The path is known in
        the plain functions that follow `Dataset.read`, up to the first batch, async function,
        `per_task`, join, shuffle or dataset that is used twice.

        Raises:
            JobError: The item's file is not known at this point of the pipeline.
        """
        if (path := self._known_input) is None:
            raise JobError(
                "the item's file is not known here. It is known in the plain functions that follow "
                "Dataset.read, up to the first batch, async function, per_task, join, shuffle or "
                "dataset that is used twice: put context().input into the item there"
            )
        return path

    @property
    def _known_input(self) -> str | None:
        path = self._task.input
        is_file = path and not path.startswith((ITEMS, RANGE))
        return path if is_file and self._reader == threading.get_ident() else None

    def file(self, name: str) -> Path:
        """Return the local path of a side file that was sent with `files=[...]` or `--file`."""
        return self._task.file(name)

    def count(self, name: str, by: int = 1) -> None:
        """Add `by` to one of the job's counters, which appear in `RunResult.counters`.

        If a task runs more than once, only its winning attempt is counted.
        """
        self._task.count(name, by)

    def reject(self, item: Any, reason: str) -> None:
        """Count a bad item under "rejected: REASON". Each reason is a counter, so use only a few.

        The function must still drop the item itself: in `filter` it can return this method's None,
        and in `flat_map` it yields nothing. With `retries` or `on_error="reject"`, the rejects of a
        call are discarded if that call raises an exception.

        With `Dataset.write(rejects=True)`, the reason and the item also go to the files
        `_rejected-*.jsonl` of the output, which readers of the folder skip. Paths become strings.
        Any other item that JSON can't represent is written as its `repr`. Items that were rejected
        before a `persist` are only counted, in the job that `persist` ran. In a `Job` or a command,
        the named output `_rejected=jsonlines:keys=no` has the same effect.

        `Dataset.read("OUTPUT/_rejected-*.jsonl")` reads the rejected items back, as dicts with
        the fields "reason" and "item".
        """
        if not isinstance(reason, str) or not reason:
            raise JobError(
                "the second argument of `reject` must be a non-empty string that gives the "
                f"reason, not {reason!r:.80}"
            )
        self._reject(item, reason)

    def _reject(self, item: Any, reason: str, **details: str) -> None:
        record = None
        if self._keeps_rejected:
            record = {"reason": reason, **details, "item": _for_json(item)}
        call = _repeatable_call.get(self._call)  # a thread that a function starts has no value
        if call is not None and call.is_running:
            call.rejects.append(functools.partial(self._record, reason, record))
        else:
            self._record(reason, record)

    def _record(self, reason: str, record: dict[str, Any] | None) -> None:
        self._task.count(REJECTED_COUNTER + reason)
        if self._limit:
            self._limit.add(reason)
            if refusal := self._limit.refusal():
                raise TooManyRejects(refusal, self._task.counters)
        if record is not None:
            self._task.emit(None, record, to=REJECTED)


class RepeatableCall:
    """A context manager for a call of a user's function that is repeated if it fails.

    The call's rejects are recorded only when it succeeds, because a repetition would reject the
    same items again.
    """

    def __init__(self, *, is_async: bool = False) -> None:
        self.rejects: list[Callable[[], None]] = []
        self.is_running = True
        if not is_async:
            _own_context()._call = self

    def __enter__(self) -> None:
        self._token = _repeatable_call.set(self)

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self.is_running = False
        _repeatable_call.reset(self._token)
        if error is None:
            for record in self.rejects:
                record()


_repeatable_call: ContextVar[RepeatableCall | None] = ContextVar("repeatable_call")
"""The call that the current thread or asyncio task is executing."""


def _for_json(item: Any) -> Any:
    """Return the item in a form that JSON can encode, falling back to its `repr`.

    Rejected items are often malformed, and must not fail the job.
    """
    from mapreduce.data.formats import tabular  # few tasks need them
    from mapreduce.data.formats.json import json_encoder  # few tasks need them

    try:
        json_encoder.ENCODER.encode(plain := _with_path_strings(tabular.plain(item)))
    except Exception:  # an object's own methods may raise anything
        return ascii(item)
    return plain


def _with_path_strings(value: Any) -> Any:
    if isinstance(value, dict):
        return dict(map(_with_path_strings, value.items()))
    if type(value) in (list, tuple, set, frozenset):
        return type(value)(map(_with_path_strings, value))
    return os.fsdecode(value) if isinstance(value, os.PathLike) else value


_running: list[FunctionContext] = []
"""The stack of task contexts, shared by all threads. They nest if a task runs a job inline."""
calls = 0
"""How often `context` was called."""


def context() -> FunctionContext:
    """Return the running task's context, for counters, parameters, side files and rejects.

    It works in any function that a `Dataset` or `Job` task calls, and in threads they start.

    Raises:
        JobError: No task is running.
    """
    global calls
    calls += 1
    if not _running:
        raise JobError(
            "mapreduce.context() works only inside a function that a task calls; to try the "
            'function, run Dataset.from_items([...]) through it with runner="inline"'
        )
    return _own_context()


def _own_context() -> FunctionContext:
    """Return the context of the innermost task for which this thread works."""
    if len(_running) == 1:
        return _running[0]
    # Another thread of the task may be in an inline run, whose task is then on top of the stack.
    turn = current_turn()
    contexts = _running[::-1]
    return next((context for context in contexts if context._turn is turn), contexts[0])


@contextlib.contextmanager
def running(task: Context, outputs: Mapping[str, str], limit: RejectLimit | None) -> Iterator[None]:
    """Make `context()` refer to `task` during the block. `outputs` are the job's named outputs."""
    _running.append(own := FunctionContext(task, keeps_rejected=REJECTED in outputs, limit=limit))
    token = _repeatable_call.set(None)  # the task's async calls inherit this value
    try:
        yield
    finally:
        _repeatable_call.reset(token)
        _running.remove(own)


def is_in_task() -> bool:
    return bool(_running)


def count_in_task(name: str, by: int = 1) -> None:
    """Add to a counter of the running task, if there is one."""
    if _running and _own_context()._pid == os.getpid():  # A task can't see its children's counts.
        _own_context().count(name, by)


def reject_for_error(item: Any, reason: str, message: str) -> None:
    """Reject an item in the running task, and add an exception's message to its record."""
    _own_context()._reject(item, reason, message=message)


def reject_record(record: Any, reason: str) -> None:
    """Reject a bad record for the running task's reader."""
    own = _own_context()
    engine = own._task._engine
    engine.reader_drops = (engine.reader_drops or 0) + 1
    own._reject(record, reason)


def set_input_known(is_known: bool) -> None:
    """Set whether `context().input` is valid for the items that this thread processes."""
    _own_context()._reader = threading.get_ident() if is_known else None


def input_known_before(items: Iterator[Any]) -> Iterator[Any]:
    """Yield `items`, making `context().input` valid only while each item is being computed.

    It is invalid for the consumer, which may buffer items until the task reads another file.
    """
    own = _own_context()
    reader = threading.get_ident()
    own._reader = reader
    for item in items:
        own._reader = None
        yield item
        own._reader = reader
    own._reader = None
