"""Turns error replies into exceptions."""

import msgspec

from dynamo.errors import (
    Conflict,
    CorruptData,
    DynamoError,
    NotPermitted,
    Overloaded,
    OverQuota,
    QuorumFailed,
    ReadOnly,
    RequestError,
    TooLarge,
    Unreachable,
)
from dynamo.protocol.messages import ErrorReason, ErrorReply

_REFUSALS = {kind.__name__: kind for kind in (NotPermitted, OverQuota)}


def failure(failed: ErrorReply, operation: str, key: str) -> DynamoError:
    """Return the exception from `dynamo.errors` that corresponds to an error reply."""
    what = f"{operation} of {key!r}"
    match failed.reason:
        case ErrorReason.QUORUM:
            return QuorumFailed(
                operation,
                key,
                failed.needed,
                failed.answered,
                failed.silent,
                failed.after_s,
                failed.detail,
            )
        case ErrorReason.OVERLOADED | ErrorReason.OVERDUE:
            return Overloaded(f"{what} was refused: {failed.detail}")
        case ErrorReason.READ_ONLY:
            return ReadOnly(f"{what} was refused: {failed.detail}")
        case ErrorReason.CONFLICT:
            return Conflict(key, failed.context or {}, failed.values)
        case ErrorReason.CORRUPT:
            return CorruptData(
                f"{what}: the copy is corrupt and not repaired yet; `dynamo explain` shows all "
                "replicas; if none is intact, `dynamo give-up` drops the value; `dynamo check` "
                "lists the damaged files"
            )
        case ErrorReason.KEY if failed.limit_bytes:
            return TooLarge("siblings", failed.size_bytes, failed.limit_bytes)
        case ErrorReason.REQUEST | ErrorReason.KEY:
            return _REFUSALS.get(failed.refusal, RequestError)(
                f"{what} was refused: {failed.detail}"
            )
        case ErrorReason.BOOTSTRAPPING:
            cause = failed.detail or "the node is still copying its data from other nodes"
            return Unreachable(f"{what}: {cause}; see `dynamo status`")


def closest(before: ErrorReply | None, latest: ErrorReply, after_s: float) -> ErrorReply:
    """Return the quorum error of the attempt that came closest to success, with the total time.

    That is the attempt with the most answers from replicas, and then with the fewest silent ones.
    """
    best = max(
        latest, before or latest, key=lambda error: (len(error.answered), -len(error.silent))
    )
    return msgspec.structs.replace(best, after_s=after_s)
