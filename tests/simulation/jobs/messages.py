"""The messages between the virtual workers and masters. They correspond to those in
`mapreduce.cluster.messages`, with simpler contents."""

from dataclasses import dataclass
from typing import NamedTuple

from mapreduce.engine.runs.tracker import Assign
from mapreduce.engine.scheduling.events import (
    AttemptFailed,
    AttemptId,
    AttemptReturned,
    AttemptSucceeded,
)

AttemptOutcome = AttemptSucceeded | AttemptFailed | AttemptReturned
"""The end of an attempt, as its worker reports it."""


class KnownMaps(NamedTuple):
    """How many entries of its leader's list of finished maps an early reduce knows."""

    attempt: AttemptId
    count: int


@dataclass(frozen=True, slots=True)
class Report:
    """`session` is the number of starts of the worker, `number` that of its reports."""

    worker: str
    session: int
    number: int
    running: tuple[AttemptId, ...]
    progress: tuple[tuple[AttemptId, float], ...]
    prefetch: int
    draining: bool
    finished: tuple[AttemptOutcome, ...]
    known_maps: tuple[KnownMaps, ...]


@dataclass(frozen=True, slots=True)
class Assignment:
    """An attempt to run. `maps` are the attempts whose pieces a reduce reads, so far; `count` is
    the length of the leader's list of finished maps."""

    attempt: AttemptId
    skipping: bool
    maps: tuple[AttemptId, ...] = ()
    count: int = 0
    specs: Assign | None = None
    """What a real worker would get."""


@dataclass(frozen=True, slots=True)
class MapUpdate:
    """Maps that finished after the first `count`, for an early reduce."""

    attempt: AttemptId
    maps: tuple[AttemptId, ...]
    count: int


@dataclass(frozen=True, slots=True)
class ReportReply:
    """The reply to report `number`. All outcomes in reports up to `journaled` are durable."""

    term: int
    session: int
    number: int
    journaled: int
    kill: tuple[AttemptId, ...]
    run: tuple[Assignment, ...]
    updates: tuple[MapUpdate, ...]
