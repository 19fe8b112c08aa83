"""Decides whether an attempt was ended by an outage of the store, or by its own failure."""

from dynamo.errors import BatchFailed, DynamoError
from mapreduce.engine.scheduling.events import OutageKind
from mapreduce.engine.store_outages import is_full, is_outage
from mapreduce.engine.tasks.piece_store import is_corruption
from mapreduce.engine.usercode.frames import is_from_engine_call


def outage_kind(error: BaseException) -> OutageKind | None:
    """Return the kind of outage that ended an attempt with `error`, or None if there was none.

    A store call in user code is the task's own business. It may go to another cluster, or have
    a timeout that can never be met.
    """
    if not is_outage(error) or _is_corrupt(error) or not is_from_engine_call(error):
        return None
    return OutageKind.FULL if is_full(error) else OutageKind.UNAVAILABLE


def _is_corrupt(error: BaseException) -> bool:
    if isinstance(error, BatchFailed):
        return any(map(_is_corrupt, error.failed.values()))
    return isinstance(error, DynamoError) and is_corruption(error)
