"""What runs in Spark's Python workers: map and reduce tasks, as on our own cluster.

The blocks that a map task stores for the reducers are the records that Spark shuffles, with the
partition as key. The result of the task travels with them, so Spark itself chooses one attempt at
each task, and the driver publishes only the parts that these results name.

Spark repeats a map task whose output it has lost, but not the reduce tasks that have read that
output. The scheduler therefore compares the checksums in the results.

Spark passes on nothing from a process that is killed, so such an attempt reports no usage.
"""

import contextlib
import functools
import os
import pickle
import socket
import tempfile
import time
from collections import Counter, deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from random import SystemRandom
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from dynamo.system import lookup
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.reject_limit import TooManyRejects, rejects_in
from mapreduce.engine.plan.specs import ReduceTask, SideFile, SubjobSpec, Task, TaskSpec
from mapreduce.engine.processes import killing
from mapreduce.engine.processes.worker_limits import WorkerLimits
from mapreduce.engine.scheduling.events import AttemptId, TaskId
from mapreduce.engine.scheduling.usage import in_words
from mapreduce.engine.shuffle.pieces import Piece, checksum_of
from mapreduce.engine.usercode.fingerprints.prints import Reads
from mapreduce.engine.usercode.isolation.working_folder import working_in
from mapreduce.executor import handlers
from mapreduce.executor.child import collect_seldom, describe, is_final
from mapreduce.executor.loaded_code import CodeLoader
from mapreduce.features.diagnostics.metering import Meter
from mapreduce.features.environments import masking
from mapreduce.features.environments.masked_output import masked_output
from mapreduce.features.outcomes import FullResult
from mapreduce.features.rate_limits.schedule import Schedule
from mapreduce.runners.local.packstore import PackStore
from mapreduce.runners.spark.failures import Reports
from mapreduce.runners.spark.local_folders import LocalOutput, Refused, check_inputs

if TYPE_CHECKING:
    from pyspark import Accumulator, Broadcast

MARK = "<mapreduce-error>"
"""A delimiter around a task's error message, so the driver can find it in Spark's tracebacks."""
_BATCH_BYTES = 1 << 20
"""Blocks are shuffled and stored in batches of about this size."""


class Common(NamedTuple):
    """What all tasks of a subjob need. The paths of side files are names for `SparkFiles.get`."""

    subjob: SubjobSpec
    split_points: dict[str, bytes]
    """The encoded partition boundaries of a total order, by store key."""
    folder: str
    """The driver's working directory, for relative paths."""
    output: LocalOutput = LocalOutput()
    slots: int = 1
    """How many tasks can run at once. Each gets an equal share of a rate limit."""


class Blocks(NamedTuple):
    """Blocks of a piece, by their keys."""

    piece: Piece
    blocks: dict[str, bytes]


class Ended(NamedTuple):
    """The result of a task that Spark counts as successful, which ended at the Unix time `at`."""

    attempt: AttemptId
    result: FullResult
    at: float
    split_points: Mapping[str, bytes] = {}
    files: Mapping[str, bytes] = {}
    """The files that the driver must write to the output for this task: see `local_folders`."""
    refusal: str = ""
    """The error message, if the task must not be tried again. The result is then empty."""


Record = Blocks | Ended


def run_map(
    common: "Broadcast[Common]", reports: "Accumulator[Reports]", task_spec: TaskSpec
) -> Iterator[tuple[int, Record]]:
    """Run a map task, and yield `(partition, record)` for its blocks and then for its result.

    The result travels to the driver through an arbitrary partition. A refusal goes to all.
    """
    with _opened(common.value, task_spec.attempt.task) as attempt:
        ended = attempt.run(task_spec)
        _report(ended, common.value, reports)
        if ended.refusal:
            yield from ((partition, ended) for partition in range(common.value.subjob.reducers))
        for piece in ended.result.pieces:
            for blocks in attempt.blocks(piece):
                yield piece.partition, blocks
    # Spark holds the shuffle data, so the driver has no use for the list of pieces.
    result = msgspec.structs.replace(ended.result, pieces=())
    yield task_spec.attempt.task.index, ended._replace(result=result)


def run_alone(common: Common, task_spec: Task) -> Ended:
    """Run a task that neither stores nor reads pieces."""
    with _opened(common, task_spec.attempt.task) as attempt:
        return attempt.run(task_spec)


def pickled(partitions: int, records: Iterable[tuple[int, Record]]) -> Iterator[bytes]:
    """Encode records for Spark's shuffle, as alternating partition numbers and pickled lists."""
    from pyspark.serializers import pack_long

    for partition, record in records:
        yield pack_long(partition % partitions)
        yield pickle.dumps([record], protocol=5)


def run_reduce(
    common: "Broadcast[Common]",
    reports: "Accumulator[Reports]",
    partition: int,
    records: Iterable[Record],
) -> Iterator[Ended]:
    """Run a reduce task on the blocks in `records`, and yield its result.

    The map task results in `records` are passed through first.
    """
    task = TaskId(common.value.subjob.name, "reduce", partition)
    pieces: set[Piece] = set()
    with _opened(common.value, task) as attempt:
        for record in records:
            if isinstance(record, Ended):
                yield record
                if record.refusal:  # The groups are incomplete.
                    return
            else:
                pieces.add(record.piece)
                attempt.store(record.blocks)
        # Equal keys have their values in the order of the map tasks, whichever ended first.
        in_order = sorted(pieces, key=lambda piece: (piece.map_index, piece.run))
        ended = attempt.run(ReduceTask(attempt=attempt.id, pieces=tuple(in_order)))
        _report(ended, common.value, reports)
        yield ended


def _report(ended: Ended, common: Common, reports: "Accumulator[Reports]") -> None:
    if ended.refusal or (rejects_in(ended.result.counters) and not common.subjob.sampling):
        reports.add(deque([(ended.attempt.task, ended.result.counters, ended.refusal)]))


@contextlib.contextmanager
def _opened(common: Common, task: TaskId) -> Iterator["_Attempt"]:
    """Yield a new attempt with its own temporary folder."""
    with tempfile.TemporaryDirectory(dir=_process_folder(), ignore_cleanup_errors=True) as folder:
        yield _Attempt(common, task, Path(folder))


class _Attempt:
    """Spark's current attempt at a task."""

    def __init__(self, common: Common, task: TaskId, folder: Path) -> None:
        from pyspark import TaskContext

        context = TaskContext.get()
        assert context is not None
        self.id = AttemptId(task, context.attemptNumber() + 1)
        self._meter = Meter(owns_process=True)
        self._common = common
        self._scratch = folder
        (folder / "pieces").mkdir()
        self._pieces = PackStore(folder / "pieces")
        self._waiting: dict[str, bytes] = {}
        self._waiting_bytes = 0

    def store(self, blocks: dict[str, bytes]) -> None:
        """Store blocks for `run`. Many small ones are written with one call."""
        self._waiting.update(blocks)
        self._waiting_bytes += sum(map(len, blocks.values()))
        if self._waiting_bytes >= _BATCH_BYTES:
            self._flush()

    def _flush(self) -> None:
        self._pieces.multi_put(self._waiting)
        self._waiting = {}
        self._waiting_bytes = 0

    def blocks(self, piece: Piece) -> Iterator[Blocks]:
        """Yield the blocks of a piece that `run` has stored, in batches."""
        keys = store_keys.block_keys(self.id.task.job, piece)
        size = max(1, _BATCH_BYTES * len(keys) // max(1, piece.size_bytes))
        for start in range(0, len(keys), size):
            readings = self._pieces.multi_get(keys[start : start + size])
            yield Blocks(piece, {key: reading.value or b"" for key, reading in readings.items()})

    def run(self, task_spec: Task) -> Ended:
        """Run the task. On failure, raise `RuntimeError` with the message between two `MARK`s."""
        self._flush()
        try:
            # Resolve side files before changing directory, because Spark's paths are relative.
            subjob = _with_local_files(self._common.subjob)
            with working_in(self._common.folder), masked_output(subjob.spec.env):
                task_spec = msgspec.structs.replace(task_spec, attempt=self.id)
                result, files = self._run_with_files(subjob, task_spec)
        except Refused as error:
            return Ended(self.id, FullResult(), time.time(), refusal=str(error))
        except BaseException as error:  # also SystemExit of user code
            killing.kill_descendants()  # Spark ends only this process
            described = describe(error, self._common.subjob.spec.env)
            if is_final(error, self._common.subjob):
                refusal = f"{self.id.task} failed:\n{described}"
                return Ended(self.id, FullResult(), time.time(), refusal=refusal)
            tries = self.id.number
            times = "its only attempt" if tries == 1 else f"all {tries} attempts"
            message = f"{self.id.task} failed in {times}; the last error:\n{described}"
            if used := self._meter.usage:
                message = f"{message.rstrip()}\n{in_words(used)}"
            raise RuntimeError(MARK.join(["", message.replace(MARK, " "), ""])) from None
        return Ended(self.id, result, time.time(), self._new_split_points(), files)

    def _run_with_files(
        self, subjob: SubjobSpec, task_spec: Task
    ) -> tuple[FullResult, dict[str, bytes]]:
        """Run the task, and return its result and the files that it must send to the driver."""
        must_return_files = self._common.output.must_return_files()
        check_inputs(task_spec)
        if not must_return_files:
            return self._run(subjob, task_spec), {}
        own_output = self._scratch / "output"
        spec = msgspec.structs.replace(subjob.spec, output=str(own_output))
        subjob = msgspec.structs.replace(subjob, spec=spec, output=spec.output)
        return self._run(subjob, task_spec), self._common.output.returned_files(own_output)

    def _run(self, subjob: SubjobSpec, task_spec: Task) -> FullResult:
        for key, data in self._common.split_points.items():
            self._pieces.put(key, data)
        load = functools.partial(_code_loader().load, subjob, self._pieces)
        here = WorkerLimits(worker=socket.gethostname())
        host = handlers.Host(self._pieces, "local", self._scratch, load, self._meter, here)
        host = host._replace(is_remote=True, reserve=_turns.reserve, shares=self._common.slots)
        try:
            return handlers.dispatch(host, subjob, task_spec)
        except TooManyRejects as error:
            # Spark would retry a failed task. This result has no output, but it can't be
            # committed or reused, because its counters fail the run.
            counters = Counter[str]()
            for name, count in error.counters.items():
                counters[masking.counter_name(name, subjob.spec.env)] += count
            reads = Reads(never="a task exceeded max_rejects")
            checksum = checksum_of(task_spec.pieces) if isinstance(task_spec, ReduceTask) else 0
            return FullResult(counters=dict(counters), reads=reads, checksum=checksum)

    def _new_split_points(self) -> dict[str, bytes]:
        """Return the split points that a sampling's reduce task computed; {} for other tasks."""
        if not self._common.subjob.sampling or self.id.task.kind == "map":
            return {}
        key = store_keys.split_points(self._common.subjob.run, self._common.subjob.step)
        return {key: self._pieces.get(key).value or b""}


# Kept in a worker's process, which runs many tasks ------------------------------------------------


@functools.cache
def _process_folder() -> Path:
    """Return this process's scratch folder, which Spark deletes even if the process is killed."""
    spark_folder = os.environ["SPARK_LOCAL_DIRS"].partition(",")[0]
    return Path(tempfile.mkdtemp(prefix="mapreduce-", dir=spark_folder))


@functools.cache
def _code_loader() -> CodeLoader:
    collect_seldom()
    return CodeLoader("local", _process_folder())


_turns = Schedule(lambda interval_s: time.monotonic() + SystemRandom().uniform(0, interval_s))
"""The turns of rate limits. They begin at a random time, apart from those of other processes."""


def _with_local_files(subjob: SubjobSpec) -> SubjobSpec:
    """Return the subjob with the paths that its side files and modules have on this machine."""
    spec = msgspec.structs.replace(
        subjob.spec, files=_fetched(subjob.spec.files), modules=_fetched(subjob.spec.modules)
    )
    return msgspec.structs.replace(subjob, spec=spec)


def _fetched(sides: Sequence[SideFile]) -> tuple[SideFile, ...]:
    from pyspark import SparkFiles

    fetched = []
    for side in sides:
        link = _process_folder() / side.path / side.name  # user code may look at the name
        if not lookup.is_symlink(link):
            link.parent.mkdir(exist_ok=True)
            link.symlink_to(SparkFiles.get(side.path))
        fetched.append(msgspec.structs.replace(side, path=str(link)))
    return tuple(fetched)
