"""Recognizes the errors that are caused by a temporary outage of the store."""

from dynamo.errors import (
    BatchFailed,
    CorruptData,
    DynamoError,
    QuorumFailed,
    ReadOnly,
    RequestError,
)
from mapreduce.errors import JobError, JobFailed, PieceLost, SandboxFailed, ScratchFailed, TermOver

_NOT_FROM_STORE = (TermOver, PieceLost, SandboxFailed, ScratchFailed)


def is_outage(error: BaseException | None) -> bool:
    """Return whether an error is temporary, because nodes are down, slow or out of space.

    >>> from dynamo.errors import TooLarge, Unreachable
    >>> is_outage(Unreachable("no node answers")), is_outage(TooLarge("value", 9, 8))
    (True, False)
    """
    if isinstance(error, BatchFailed):
        return all(map(is_outage, error.failed.values()))
    if isinstance(error, JobError | JobFailed):  # these may just wrap a store error for the user
        return is_outage(error.__cause__)
    is_final = isinstance(error, (RequestError, CorruptData, *_NOT_FROM_STORE))
    return isinstance(error, DynamoError) and not is_final


def is_full(error: BaseException | None) -> bool:
    """Return whether an error says that a node's disk is full, or otherwise rejects writes."""
    if isinstance(error, BatchFailed):
        return any(map(is_full, error.failed.values()))
    if isinstance(error, JobError | JobFailed):
        return is_full(error.__cause__)
    if isinstance(error, QuorumFailed):  # Replicas' refusals arrive only as text.
        return "read-only" in error.reason
    return isinstance(error, ReadOnly)
