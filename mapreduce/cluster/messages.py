"""The messages between a worker and the master: a report, and its reply with assignments.

Both are encoded as msgpack and sent as bytes in the zerorpc call `report`. That is because zerorpc
drops messages whose keys are not strings, and because decoding then validates their types. The
first byte is the worker protocol number.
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
"""How long the master delays its reply to a report while it has no work to send (a long poll)."""
FINISHED_BYTES = 4 << 20
"""The maximum total size of the attempt outcomes in a report. A single outcome may exceed it."""
OUTCOME_BYTES = 16 << 20
"""The maximum size of one attempt's outcome. It is half of the master's limit for a call, because
a worker would resend a refused report forever."""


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
    """The address of the worker's machine, or "" if unknown."""
    term: int = 0
    """The newest term in which a leader has replied to the worker. When it rises, the worker
    begins by resending all results that the journal of earlier terms may lack."""
    running: tuple[AttemptId, ...] = ()
    """The unfinished attempts, plus finished attempts whose outcomes did not fit in this report."""
    finished: tuple[Outcome, ...] = ()
    returned: tuple[AttemptId, ...] = ()
    """Prefetched attempts that the worker gives back, because no slot will be free soon."""
    missed_updates: tuple[AttemptId, ...] = ()
    """Reduce attempts that started early and may have missed an update."""
    unanswered: tuple[int, ...] = ()
    """The numbers of recent reports whose replies the worker missed, and will never act on."""
    prefetch: int = 0
    """How many attempts may queue at the worker for a slot (see `mapreduce.executor.prefetch`)."""
    progress: tuple[AttemptProgress, ...] = ()
    kept_for: tuple[str, ...] = ()
    """The runs for which the worker keeps task processes, until a reply lists them as `ended`."""
    draining: bool = False
    """True if the worker must get no further tasks, because a master has asked it to drain."""
    trouble: str = ""
    """Why the worker can't run any task, or "" (see `mapreduce.cluster.worker.health_check`)."""
    goodbye: bool = False
    """True in the last report of a worker that stops. It hands back all unfinished attempts."""
    has_joined: bool = False
    """True if the worker has no section in cluster.ini, so masters forget it once it is gone."""
    capacity: Capacity = Capacity()
    installed: str = ""
    """A digest of the worker's installed libraries, to detect differences between workers."""
    python: str = ""
    version: str = ""
    """The worker's release of this package."""


class ReportReply(msgspec.Struct, frozen=True, kw_only=True):
    """The master's instructions for a worker, which also acknowledge the worker's report.

    The worker kills attempts before it starts new ones. `term` is the leader's term; a worker
    ignores a reply if it has seen a newer term. The results in reports numbered up to `journaled`
    are in the stored journal. The worker resends all other results to the next leader.

    Unlike a report, a reply may have any size, because only servers limit incoming messages.
    """

    term: int = 0
    journaled: int = 0

    kill: tuple[AttemptId, ...] = ()
    phases: tuple[SubjobSpec, ...] = ()
    """The specs of the subjobs that the tasks in `run` belong to, without duplicates."""
    run: tuple[AnyTask, ...] = ()
    map_output_updates: tuple[MapOutputUpdate, ...] = ()
    """Further pieces for reduce attempts that started early."""
    ended: tuple[str, ...] = ()
    """The runs in `Report.kept_for` that have ended, whose task processes can now exit."""
    drain: bool | None = None
    """The value that the worker must report as `draining` from now on; None for no change."""


Message = TypeVar("Message", Report, ReportReply)

_encoder = msgspec.msgpack.Encoder()
_report = msgspec.msgpack.Decoder(Report)
_reply = msgspec.msgpack.Decoder(ReportReply)


def encode(message: Report | ReportReply) -> bytes:
    return VERSION + _encoder.encode(message)


def for_one_report(outcomes: Iterable[Outcome]) -> list[Outcome]:
    """Return as many leading `outcomes` as fit into one report.

    An outcome that is too large for any report is replaced by a failure.
    """
    taken: list[Outcome] = []
    free_bytes = FINISHED_BYTES
    for outcome in outcomes:
        size_bytes = len(_encoder.encode(outcome))
        free_bytes -= size_bytes
        if taken and free_bytes < 0:
            break
        if size_bytes > OUTCOME_BYTES:
            error = too_large(size_bytes, OUTCOME_BYTES)
            outcome = Outcome(attempt=outcome.attempt, error=error, has_log=outcome.has_log)
        taken.append(outcome)
    return taken


def decode_report(data: bytes) -> Report:
    """Decode a worker's report, or raise `RequestError` if the bytes are not valid."""
    return _decode(_report, data, "a worker's report")


def decode_reply(data: bytes) -> ReportReply:
    """Decode a master's reply, or raise `RequestError` if the bytes are not valid."""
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
