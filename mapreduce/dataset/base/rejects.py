"""Records and reports the items that an operation with `on_error="reject"` has rejected.

When an operation first rejects an item, the exception's traceback is printed while the job runs. On
Spark, look for the traceback in the executors' logs.

The recorded item of `map_values` is the whole pair. For `map_batches` on tables, it is the bad row.
"""

import sys
import traceback
import weakref
from collections.abc import Iterator
from typing import Any, NamedTuple

from mapreduce.api import Context
from mapreduce.columns.sightings import Sighting
from mapreduce.data.formats.contract import shown
from mapreduce.engine.usercode import current, frames
from mapreduce.engine.usercode.isolation.per_process import Scope, current_scope

MAX_MESSAGE_CHARACTERS = 2000

_reported = weakref.WeakKeyDictionary[Scope, set[str]]()
"""For each run, the operations for which this process has printed a traceback."""


class Rejection(NamedTuple):
    """An item whose last try has failed."""

    item: Any
    error: Exception


Outcome = Rejection | tuple[Any, Any, int]
"""A rejection, or the argument, the result and the number of items of a successful call."""


def without_rejections(
    outcomes: Iterator[Outcome], operation: str, context: Context
) -> Iterator[tuple[Any, Any]]:
    """Yield the successful calls of an operation, and record its rejections.

    The task's sightings report whether any call has succeeded in this task. The run fails if
    the operation has received items, and no task has seen a success. It also reports how many
    items were dropped.
    """
    subject = f"a result of {operation}"
    context._engine.sightings[subject] = Sighting()  # unknown if `take` cuts the input short
    has_succeeded = False
    complaint = ""
    passed = 0
    dropped = 0

    def report_drops() -> None:
        if passed or dropped:
            counts = Sighting(items=passed + dropped, dropped=dropped, name=operation)
            context._engine.sightings[f"drops of {operation}"] = counts

    context.ending.callback(report_drops)  # a later `limit` may not read to the end
    for outcome in outcomes:
        if not isinstance(outcome, Rejection):
            passed += outcome[2]
            if not has_succeeded:
                has_succeeded = True
                context._engine.sightings[subject] = Sighting(is_found=True)
                context._engine.rejecting_all.discard(operation)
            yield outcome[:2]
            continue
        dropped += 1
        reason = type(outcome.error).__name__
        message = context._engine.hide_secrets(_message_of(outcome.error))[:MAX_MESSAGE_CHARACTERS]
        _print_first_traceback(outcome, operation)
        current.reject_for_error(outcome.item, reason, message)
        if not (has_succeeded or complaint):
            context._engine.rejecting_all.add(operation)
            complaint = (
                f"{operation} has rejected every item, so check the function and what it depends "
                f"on. One of its errors was {reason}: {' '.join(message.split()):.200}"
            )
    if has_succeeded:
        return
    if complaint:
        context._engine.sightings[subject] = Sighting(is_ruled_out=True, complaint=complaint)
    else:
        del context._engine.sightings[subject]  # the task had no items


def _message_of(error: Exception) -> str:
    try:
        return str(error).encode(errors="backslashreplace").decode()
    except Exception:  # an exception's own __str__ may raise anything
        return ""


def _print_first_traceback(rejection: Rejection, operation: str) -> None:
    reported = _reported.setdefault(current_scope(), set())
    if operation in reported:
        return
    reported.add(operation)
    error = rejection.error
    trace = error.__traceback__
    while trace is not None and trace.tb_frame.f_code.co_filename.startswith(frames.PACKAGES):
        trace = trace.tb_next
    lines = "".join(traceback.format_exception(type(error), error, trace)).splitlines()
    # In a task's log, Python's heading would mean that the attempt has failed.
    lines = [line for line in lines if not line.endswith("(most recent call last):")]
    for line in (f"the item {shown(rejection.item)}", *lines):
        print(f"{current.FIRST_REJECT}{operation}: {line}", file=sys.stderr)
