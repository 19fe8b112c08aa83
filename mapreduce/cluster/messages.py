"""The messages between a worker and the master: a report, and its reply with assignments.

Both are msgpack in the one bytes argument of the zerorpc call `report`: zerorpc drops messages
whose keys are not text, and this way they are validated against their types when decoded. One byte
comes first, the number of the worker protocol: releases before 0.2.0 compare only this.
"""

from collections.abc import Iterable
from typing import TypeVar

import msgspec

from dynamo import release
from dynamo.errors import UNDECODABLE, RequestError
from mapreduce.engine.plan.specs import MapOutputUpdate, SubjobSpec
from mapreduce.engine.scheduling.events import AttemptId
from mapreduce.engine.scheduling.resources import Capacity
from mapreduce.engine.tasks.progress import AttemptProgress
from mapreduce.executor.messages import AnyTask
from mapreduce.features.outcomes import Outcome, too_large

VERSION = bytes([release.PROTOCOLS["worker"]])
HOLD_S = 0.5
"""How long the master holds a report while it has nothing for the worker."""
FINISHED_BYTES = 4 << 20
"""The outcomes in one report have at most this size, unless there is only one."""
OUTCOME_BYTES = 16 << 20
"""Half of the largest call that a master takes. A report that it refuses would be sent for ever."""


class Report(msgspec.Struct, frozen=True, kw_only=True):
    """A worker's heartbeat, with the attempts that it runs and those that it has finished.

    `session` identifies one incarnation of the worker's process, `number` counts its reports.
    """

    worker: str
    node: str
    slots: int
    session: str
    number: int
    host: str = ""
    """The address of its machine; "" if not known."""
    term: int = 0
    """The newest term of which it has had a reply. Its reports of a term repeat all results that
    the journal of earlier terms may lack, the first one before all others."""
    running: tuple[AttemptId, ...] = ()
    """With the attempts whose outcomes have to wait for a later report."""
    finished: tuple[Outcome, ...] = ()
    returned: tuple[AttemptId, ...] = ()
    """Prefetched attempts that would wait too long for a slot."""
    missed_updates: tuple[AttemptId, ...] = ()
    """Reduce attempts that started early and may have missed an update."""
    unanswered: tuple[int, ...] = ()
    """The numbers of its last reports whose replies it has not carried out, and never will."""
    prefetch: int = 0
    """How many attempts may wait there for a slot: see `mapreduce.executor.prefetch`."""
    progress: tuple[AttemptProgress, ...] = ()
    kept_for: tuple[str, ...] = ()
    """The runs for which it has processes, until a reply has them as `ended`."""
    draining: bool = False
    """True if it must get no further tasks, because a master has asked it to drain."""
    trouble: str = ""
    """If it can't run any task, the reason: see `mapreduce.cluster.worker.fitness`."""
    goodbye: bool = False
    """True in the last report of a worker that stops. It hands back all unfinished attempts."""
    has_joined: bool = False
    """True if it has no section in cluster.ini: nobody misses it when it is gone."""
    capacity: Capacity = Capacity()
    installed: str = ""
    """A digest of its libraries: see `mapreduce.features.environments.library_versions`."""
    python: str = ""
    version: str = ""
    """As in `WorkerStatus`."""


class ReportReply(msgspec.Struct, frozen=True, kw_only=True):
    """What the worker must do, kills first. It also acknowledges the report.

    `term` is that of the leading master; a worker ignores replies of an older term than it has
    seen. The results in reports with numbers up to `journaled` are known to every later leader; the
    worker reports all others to the next leader again.

    Unlike a report, a reply may have any size: only servers limit the messages that they take.
    """

    term: int = 0
    journaled: int = 0

    kill: tuple[AttemptId, ...] = ()
    phases: tuple[SubjobSpec, ...] = ()
    """The subjobs of the attempts in `run`, each once."""
    run: tuple[AnyTask, ...] = ()
    map_output_updates: tuple[MapOutputUpdate, ...] = ()
    """Further pieces for reduce attempts that started early."""
    ended: tuple[str, ...] = ()
    """Those of the report's `kept_for` that have ended."""
    drain: bool | None = None
    """The value that the worker must report as `draining` from now on; None for no change."""


Message = TypeVar("Message", Report, ReportReply)

_encoder = msgspec.msgpack.Encoder()
_report = msgspec.msgpack.Decoder(Report)
_reply = msgspec.msgpack.Decoder(ReportReply)


def encode(message: Report | ReportReply) -> bytes:
    return VERSION + _encoder.encode(message)


def for_one_report(outcomes: Iterable[Outcome]) -> list[Outcome]:
    """As many of the first `outcomes` as fit into a report. One that fits into none becomes a
    failure."""
    taken: list[Outcome] = []
    room_bytes = FINISHED_BYTES
    for outcome in outcomes:
        size_bytes = len(_encoder.encode(outcome))
        room_bytes -= size_bytes
        if taken and room_bytes < 0:
            break
        if size_bytes > OUTCOME_BYTES:
            error = too_large(size_bytes, OUTCOME_BYTES)
            outcome = Outcome(attempt=outcome.attempt, error=error, has_log=outcome.has_log)
        taken.append(outcome)
    return taken


def decode_report(data: bytes) -> Report:
    """Raises RequestError for bytes that are not a report."""
    return _decode(_report, data, "a worker's report")


def decode_reply(data: bytes) -> ReportReply:
    """Raises RequestError for bytes that are not a reply."""
    return _decode(_reply, data, "a master's reply to a report")


def _decode(decoder: msgspec.msgpack.Decoder[Message], data: bytes, what: str) -> Message:
    try:
        view = memoryview(data)
        if view[:1] == VERSION:
            return decoder.decode(view[1:])
    except (*UNDECODABLE, TypeError) as error:
        raise RequestError(f"not {what}: {error}") from None
    raise RequestError(
        f"not {what} in version {VERSION[0]} of the worker protocol: run the same release, "
        f"dynamo-mapreduce {release.VERSION}, on all masters and workers"
    )
