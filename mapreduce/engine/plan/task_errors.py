"""Errors that pass through user code, but are not the fault of the item that it is processing."""

from collections.abc import Iterator

from mapreduce.errors import JobError

_FINAL = "_mapreduce_is_final"


class TaskError(JobError):
    """An error that fails the attempt. The call is not repeated, and no item is dropped."""


class FinalError(TaskError):
    """An error that fails the job without further attempts, because they would fail too."""


def with_wrapped(error: BaseException, *, implicitly: bool = False) -> Iterator[BaseException]:
    """Yield an error, its explicit causes, and the members of the exception groups among them.

    With `implicitly`, include the errors that were being handled when these errors were raised.
    """
    errors = [error]
    for current in errors:  # also visits the wrapped errors that the loop appends
        yield current
        members = current.exceptions if isinstance(current, BaseExceptionGroup) else ()
        wrapped = (current.__cause__, current.__context__ if implicitly else None, *members)
        errors += [inner for inner in wrapped if inner is not None and inner not in errors]


def contains(error: BaseException, kind: type[TaskError]) -> bool:
    """Return whether an error is of this kind, or wraps or replaces such an error."""
    return any(isinstance(inner, kind) for inner in with_wrapped(error, implicitly=True))


def mark_final(error: BaseException) -> None:
    """Let a user's own exception fail the job without further attempts, unless it is skipped."""
    vars(error)[_FINAL] = True


def is_marked_final(error: BaseException) -> bool:
    return any(_FINAL in vars(inner) for inner in with_wrapped(error))
