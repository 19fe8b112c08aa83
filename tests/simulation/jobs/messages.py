"""Messages between virtual workers and masters, simplified from `mapreduce.cluster.messages`."""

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
    """The number of finished maps that the leader has announced to an early reduce."""

    attempt: AttemptId
    count: int


@dataclass(frozen=True, slots=True)
class Report:
    """A worker's report. `session` counts the worker's starts, and `number` counts its reports."""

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
    """An attempt that a worker is told to run.

    `maps` lists the map attempts known so far whose pieces a reduce must read. `count` is the
    length of the leader's list of finished maps.
    """

    attempt: AttemptId
    skipping: bool
    maps: tuple[AttemptId, ...] = ()
    count: int = 0
    specs: Assign | None = None
    """The assignment that a real worker would receive."""


@dataclass(frozen=True, slots=True)
class MapUpdate:
    """A message that tells an early reduce about newly finished maps."""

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
