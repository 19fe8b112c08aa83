"""Numeric tasks that use the store as real tasks do, and a sequential reference implementation.

A mapper changes each number, and a reducer each of its sorted numbers, according to its version.
"""

import hashlib
from collections.abc import Iterable

import msgspec

from dynamo import files
from dynamo.errors import CorruptData, FileMissing
from dynamo.files.manifest import SMALL_BYTES
from dynamo.store import Store
from mapreduce.data import outputs
from mapreduce.engine.plan import store_keys
from mapreduce.engine.runs.tracker import Assign
from mapreduce.engine.scheduling.events import TaskId
from mapreduce.engine.shuffle.pieces import Piece
from mapreduce.engine.tasks.piece_store import PieceSink
from mapreduce.engine.usercode.fingerprints.prints import CodePrint, StepPrints
from mapreduce.features.outcomes import FullResult
from tests.simulation.jobs.reuse.plan import BAD_FILE, CARELESS, Version
from tests.simulation.jobs.rules import Violation, check
from tests.simulation.jobs.work import BadRecord, PiecesMissing

BAD = -1
SECONDS = 25.0
"""The duration that each task reports. Three such tasks are worth caching even without `reuse`."""


def numbers_of(file: int) -> list[int]:
    return [10 * file + 1, 10 * file + 2] + [BAD] * (file == BAD_FILE)


def encoded(numbers: list[int]) -> bytes:
    """Encode numbers as JSON, padded so that the file needs its own chunk."""
    return msgspec.json.encode(numbers).ljust(SMALL_BYTES + 1)


def read_files(store: Store, paths: Iterable[str]) -> list[int]:
    return [n for path in paths for n in msgspec.json.decode(b"".join(files.read(store, path)))]


def code_fingerprints(version: Version) -> tuple[StepPrints, ...]:
    return tuple(
        StepPrints(
            {0: CodePrint({"map": str(mapper), "seed": str(step)})},
            CodePrint({"reduce": str(reducer), "seed": str(step)}),
        )
        for step, (mapper, reducer) in enumerate(version.code)
    )


def _mapped(numbers: list[int], mapper: int) -> list[int]:
    if BAD in numbers and mapper == CARELESS:
        raise BadRecord("a negative number")
    return [3 * number + mapper for number in numbers if number != BAD]


def _reduced(numbers: Iterable[int], reducer: int) -> list[int]:
    return [5 * number + reducer for number in sorted(numbers)]


def evaluate(version: Version) -> tuple[list[int], int]:
    """Return the job's expected output, and how many numbers its mappers read."""
    written: list[list[int]] = []
    count = 0
    for step, (mapper, reducer) in zip(version.steps, version.code):
        inputs = [written[need] for need in step.needs] or map(numbers_of, version.files)
        read = [number for numbers in inputs for number in numbers]
        count += len(read)
        mapped, reduces = _mapped(read, mapper), step.reduces
        groups = ([n for n in mapped if n % reduces == index] for index in range(reduces))
        reduced = [number for group in groups for number in _reduced(group, reducer)]
        written.append(reduced if reduces else mapped)
    return written[-1], count


def run_map(store: Store, version: Version, specs: Assign) -> FullResult:
    attempt, step = specs.task.attempt, specs.subjob.step
    try:
        read = read_files(store, (part.path for part in specs.task.split.slices))
    except FileMissing as error:  # the task's run has already ended
        raise BadRecord(str(error)) from error
    except CorruptData as error:
        raise Violation(f"{attempt} of {attempt.task.job} can't read: {error}") from error
    numbers, counters = _mapped(read, version.code[step][0]), {"read": len(read)}
    if not (reduces := version.steps[step].reduces):
        return FullResult(parts=(_part(store, specs, numbers),), counters=counters, seconds=SECONDS)
    sink, partitions = PieceSink(store, attempt), range(reduces)
    for index in partitions:
        sink.put(index, 0, 0, encoded([n for n in numbers if n % reduces == index]))
    pieces = tuple(Piece(attempt.task.index, attempt.number, n, 0, 1, 1, 500) for n in partitions)
    return FullResult(pieces=sink.finish(pieces, 0), counters=counters, seconds=SECONDS)


class ReduceInput:
    """The input of a reduce attempt, which here starts only after all maps are done."""

    complete = True

    def __init__(self, store: Store, version: Version, specs: Assign) -> None:
        check(not specs.task.maps_left, f"{specs.task.attempt} has started early")
        self._store, self._version, self._specs = store, version, specs
        self._numbers: list[int] = []

    def read(self, *_: object) -> None:
        job = self._specs.subjob.name
        blocks = {
            TaskId(job, "map", one.map_index): self._store.get(store_keys.block_key(job, one, 0))
            for one in self._specs.task.pieces
        }
        if missing := tuple(task for task, block in blocks.items() if not block.values):
            raise PiecesMissing(missing)
        self._numbers = [n for one in blocks.values() for n in msgspec.json.decode(one.value)]

    def reduce(self, _: object) -> FullResult:
        numbers = _reduced(self._numbers, self._version.code[self._specs.subjob.step][1])
        return FullResult(parts=(_part(self._store, self._specs, numbers),), seconds=SECONDS)


def _part(store: Store, specs: Assign, numbers: list[int]) -> outputs.Part:
    output = outputs.open_output("store", specs.subjob.output, store, specs.subjob.run)
    writer = output.open(outputs.part_name(specs.task.attempt.task.index), "")
    writer.write(data := encoded(numbers), len(numbers))
    return msgspec.structs.replace(writer.close(), digests=hashlib.sha256(data).digest())
