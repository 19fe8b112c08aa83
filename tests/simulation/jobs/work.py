"""The jobs of the virtual cluster: small word counts that really run.

The words of a step are small numbers computed from its salt. Map tasks partition their words by
reducer, and reduce tasks count them. In a step without reducers the map tasks count. `evaluate`
computes the same without tasks; the output of a step must equal its result.
"""

import zlib
from collections import Counter
from collections.abc import Container, Iterable, Sequence
from dataclasses import dataclass, field

import msgspec
from msgspec.structs import replace

from dynamo.store import VALUE_LIMIT_BYTES
from mapreduce.data import outputs
from mapreduce.engine.scheduling.events import AttemptId, OutageKind, TaskId
from mapreduce.engine.shuffle import pieces
from mapreduce.features.outcomes import FullResult
from tests.simulation.jobs.plan import StepPlan

HOSTS = [f"h{number}" for number in range(4)]
"""The hosts that have a node. Workers run on some of them."""
BAD = -1
"""The record that makes the mapper raise."""
WIDE = "w" * VALUE_LIMIT_BYTES
"""A string that makes a task result too large for the store."""
COUNTERS = ("maps", "words", "skipped", "reduces", "groups")

Piece = list[int]
"""The words of one map task for one reducer."""
Part = tuple[tuple[int, int], ...]
"""One task's part of the job's output: (word, count) pairs."""


class BadRecord(Exception):
    """Raised when the mapper fails on a record."""


class PiecesMissing(Exception):
    """A reduce task can't read the pieces of these map tasks."""

    def __init__(self, maps: tuple[TaskId, ...]) -> None:
        super().__init__(f"no pieces of {', '.join(map(str, maps))}")
        self.maps = maps


@dataclass
class Store:
    """The data that attempts have written. Faults remove pieces."""

    pieces: dict[AttemptId, list[Piece]] = field(default_factory=dict)
    parts: dict[AttemptId, Part] = field(default_factory=dict)
    makers: dict[AttemptId, str] = field(default_factory=dict)
    """Maps each attempt to the worker that stores its pieces."""
    walls: frozenset[frozenset[str]] = frozenset()
    """Pairs of workers that can't read each other's pieces."""
    holders: dict[AttemptId, set[str]] = field(default_factory=dict)
    """The hosts that have a copy of each attempt's pieces."""
    silent_hosts: set[str] = field(default_factory=set)
    full_hosts: set[str] = field(default_factory=set)
    outage: OutageKind | None = None
    """The current store outage, if any. No attempt can store its output during an outage."""

    def read(self, attempt: AttemptId, reader: str) -> list[Piece] | None:
        """Return an attempt's pieces, or None if the worker `reader` can't read them."""
        is_cut_off = frozenset((reader, self.makers.get(attempt, reader))) in self.walls
        has_no_holder = attempt in self.holders and self.holders[attempt] <= self.silent_hosts
        return None if is_cut_off or has_no_holder else self.pieces.get(attempt)

    def place(self, attempt: AttemptId, home: str) -> None:
        """Store an attempt's pieces on two hosts that accept them, preferably on `home`."""
        first = attempt.task.index % len(HOSTS)
        hosts = dict.fromkeys([home, *HOSTS[first:], *HOSTS[:first]])
        unable = self.silent_hosts | self.full_hosts
        self.holders[attempt] = set(sorted(hosts, key=unable.__contains__)[: pieces.PIECE_COPIES])

    def move_copies(self, old: str, new: str | None) -> None:
        """Move a host's copies to another host, or lose them if there is none."""
        for attempt, hosts in self.holders.items():
            if old in hosts:
                hosts.remove(old)
                hosts.update([new] if new else [])
                if not hosts:
                    self.pieces.pop(attempt, None)

    def discard(self, attempt: AttemptId) -> None:
        self.pieces.pop(attempt, None)
        self.parts.pop(attempt, None)

    def sweep(self, subjobs: Container[str]) -> None:
        """Delete the pieces of a job that has ended."""
        for attempt in [a for a in self.pieces if a.task.job in subjobs]:
            del self.pieces[attempt]


def records(step: StepPlan, index: int, attempt: int = 0) -> list[int]:
    """Return the input records of a map attempt."""
    count = 1 + (step.salt + index) % 4
    words = [(step.salt + 7 * index + 13 * k + attempt * step.is_scan) % 31 for k in range(count)]
    return [*words, BAD] if index in step.bad_maps else words


def run_map(
    step: StepPlan, attempt: AttemptId, skipping: bool, store: Store, maker: str
) -> FullResult:
    """Run a map attempt. Raises `BadRecord` unless bad records are skipped."""
    values = records(step, attempt.task.index, attempt.number)
    words = [word for word in values if word != BAD]
    if len(words) < len(values) and not skipping:
        raise BadRecord(f"record {len(words)} of {attempt.task} is bad")
    counters = {"maps": 1, "words": len(words), "skipped": len(values) - len(words)}
    result = FullResult(
        counters=counters, worker=WIDE if attempt.task.index in step.wide_maps else ""
    )
    if not step.reduces:
        return replace(result, parts=(_write_part(store, attempt, words),))
    partitions = range(step.reduces)
    store.pieces[attempt] = [[w for w in words if w % step.reduces == n] for n in partitions]
    store.makers[attempt] = maker
    named = (pieces.Piece(attempt.task.index, attempt.number, n, 0, 1, 1, 1) for n in partitions)
    checksum = sum(map(_checksum, store.pieces[attempt]))
    return replace(result, pieces=tuple(named), checksum=checksum)


def _checksum(piece: Piece) -> int:
    return zlib.crc32(bytes(piece))


def _write_part(store: Store, attempt: AttemptId, words: list[int]) -> outputs.Part:
    store.parts[attempt] = _word_counts(words)
    name, token = outputs.part_name(attempt.task.index), msgspec.msgpack.encode(attempt)
    return outputs.Part(name, token, size_bytes=1, records=len(store.parts[attempt]))


def writer_of(part: outputs.Part) -> AttemptId:
    return msgspec.msgpack.decode(part.token, type=AttemptId)


class ReduceInput:
    """The pieces that a reduce attempt has read, from one attempt of each map task."""

    def __init__(self, step: StepPlan, attempt: AttemptId, reader: str) -> None:
        self._step = step
        self._reader = reader
        self._attempt = attempt
        self._pieces: dict[int, Piece] = {}

    @property
    def complete(self) -> bool:
        return len(self._pieces) == self._step.maps

    def read(self, maps: Iterable[AttemptId], store: Store) -> None:
        """Read the pieces of these map attempts. Raises `PiecesMissing`."""
        partition, missing = self._attempt.task.index, []
        for attempt in maps:
            if attempt.task.index not in self._pieces:
                if pieces := store.read(attempt, self._reader):
                    self._pieces[attempt.task.index] = pieces[partition]
                else:
                    missing.append(attempt.task)
        if missing:
            raise PiecesMissing(tuple(missing))

    def reduce(self, store: Store) -> FullResult:
        words = [word for piece in self._pieces.values() for word in piece]
        part = _write_part(store, self._attempt, words)
        counters = {"reduces": 1, "groups": part.records}
        checksum = sum(map(_checksum, self._pieces.values()))
        return FullResult(parts=(part,), counters=counters, checksum=checksum)


def evaluate(step: StepPlan, attempts: Sequence[int] = ()) -> tuple[list[Part], Counter[str]]:
    """Return the output and counters of a sequential run of a step.

    A scan's records vary, so `attempts` gives the attempt number to use for each map task.
    """
    counters: Counter[str] = Counter()
    parts: list[list[int]] = [[] for _ in range(step.reduces or step.maps)]
    for index in range(step.maps):
        values = records(step, index, attempts[index] if attempts else 0)
        words = [word for word in values if word != BAD]
        counters.update(maps=1, words=len(words), skipped=len(values) - len(words))
        for word in words:
            parts[word % step.reduces if step.reduces else index].append(word)
    output = [_word_counts(words) for words in parts]
    if step.reduces:
        counters.update(reduces=step.reduces, groups=sum(map(len, output)))
    return output, counters


def _word_counts(words: list[int]) -> Part:
    return tuple(sorted(Counter(words).items()))
