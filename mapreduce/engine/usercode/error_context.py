"""Says where in user code an error arose: the method, the input and the record."""

import contextlib
import re
from collections.abc import Callable, Iterator
from typing import Any

from dynamo.errors import DynamoError
from mapreduce.api import (
    Context,
)
from mapreduce.data import once
from mapreduce.data.formats import Batch, TableBatch
from mapreduce.errors import (
    NO_MODULE,
    BadPair,
    JobError,
    is_placed,
    place_of,
    stopped,
)

_SHOWN_CHARACTERS = 120


@contextlib.contextmanager
def during(method: Callable[..., Any], context: Context) -> Iterator[None]:
    """Name `method` in errors, for methods that are called without a record."""
    where = context._engine.where
    context._engine.where = lambda _: f"in {place_of(method)}"
    try:
        yield
    except StopIteration as error:
        raise stopped(error) from None
    context._engine.where = where


@contextlib.contextmanager
def with_error_context(
    context: Context, locate: Callable[[BadPair], str] | None = None
) -> Iterator[None]:
    """Annotate errors from the block with the user's method, the input and the current record.

    An error of user code receives this as a note, and is otherwise unchanged.

    `locate` finds the record of a bad pair that was detected after its record, or returns "".
    """
    try:
        yield
    except BadPair as error:
        if context._engine.where is not None:
            location = "" if error._is_current or locate is None else locate(error)
            error.args = (f"{error}\n  {location or context._engine.where(error._is_current)}",)
        raise
    except Exception as error:
        if isinstance(error, StopIteration):
            error = stopped(error)
        # Methods of `Context` raise plain `JobError`s, which come from user code too.
        is_users = type(error) is JobError or not isinstance(error, DynamoError)
        if context._engine.where is not None and is_users and not is_placed(error):
            error.add_note(context._engine.where(True))
        if isinstance(error, ImportError):
            error.add_note(NO_MODULE)
        if is_users and (remedy := _remedy(error, context)):
            error.add_note(remedy)
        raise error


def _remedy(error: Exception, context: Context) -> str:
    from mapreduce.engine.usercode import package_data, surroundings  # only errors need them

    # Libraries such as pyarrow leave `filename` unset, and name the file only in the message.
    is_missing = isinstance(error, FileNotFoundError)
    for name in context.file_names if is_missing else ():
        if re.search(rf"(^|['\"]|: ){re.escape(name)}(['\"]|$)", str(error)):
            return (
                f"{name!r} is a side file, which is not in the task's folder: "
                "mapreduce.context().file(name) is its path"
            )
    return (
        once.remedy(error)
        or package_data.remedy(error)
        or surroundings.variable_remedy(error)
        or surroundings.file_remedy(error)
        or surroundings.gettext_remedy(error)
    )


def where_in_batch(
    method: Callable[..., Any], context: Context, current: list[Batch], with_record: bool
) -> str:
    if not with_record:
        return f"in {place_of(method)}" + (f", over {context.input!r}" if context.input else "")
    of = f" of {context.input!r}" if context.input else ""
    if current and isinstance(current[0], TableBatch):
        first = next(iter(current[0].keys()), None)
        return f"in {place_of(method)}, at the {current[0].size:,} records from {first} on{of}"
    record = current[0].current() if current else None
    if record is None:
        return _outside(method)
    key, value = record
    return f"in {place_of(method)}, at the record ({shown(key)}, {shown(value)}){of}"


def where_in_group(method: Callable[..., Any], current: list[Any], with_record: bool) -> str:
    if not with_record:
        return f"in {place_of(method)}"
    if not current:
        return _outside(method)
    return f"in {place_of(method)}, at the key {shown(current[0])}"


def _outside(method: Callable[..., Any]) -> str:
    method = getattr(method, "__wrapped__", method)
    code = getattr(method, "__code__", None)
    owner = getattr(method, "__self__", None)
    kind = type(owner).__qualname__ if owner else method.__qualname__.rpartition(".")[0]
    where = f" ({code.co_filename})" if code else ""
    return f"in {kind}{where}, before its first record or after its last"


def shown(value: Any) -> str:
    """Return a value's `repr`, shortened for an error message."""
    text = repr(value[: 2 * _SHOWN_CHARACTERS] if isinstance(value, str | bytes) else value)
    return text if len(text) <= _SHOWN_CHARACTERS else f"{text[:_SHOWN_CHARACTERS]}..."
