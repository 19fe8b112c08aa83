"""Runs a job on Apache Spark, and writes the same files as the other runners.

Spark places, retries and copies tasks, and shuffles. Tasks are those of `mapreduce.tasks`; checks,
steps and commits are those of `LocalRun`.
"""

import contextlib
import hashlib
import re
import shutil
import tempfile
import time
import uuid
from collections.abc import Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

import mapreduce.runners.spark.context as spark_context
import mapreduce.runners.spark.tasks as spark_tasks
from dynamo.interrupts import OneLineInterrupt
from dynamo.store import MemoryStore
from mapreduce.data.locations import TEMPORARY, is_url
from mapreduce.errors import JobFailed
from mapreduce.jobs.specs import JobSpec, SideFile
from mapreduce.runners.local.local_run import LocalRun
from mapreduce.runners.result import Progress, RunResult
from mapreduce.runners.spark.stages import SparkStages
from mapreduce.runners.spark.tasks import Common, Ended, Record
from mapreduce.scheduling.events import AttemptId, TaskId
from mapreduce.scheduling.status import JobStatus

if TYPE_CHECKING:
    from pyspark import RDD, SparkContext

_LOOK_S = 0.2
"""How often the progress is read."""
_SETTLE_S = 10.0
"""How long to wait for attempts that Spark has killed."""


def run(
    spec: JobSpec,
    code: bytes,
    *,
    master: str | None = None,
    settings: Mapping[str, str] | None = None,
    progress: Progress | None = None,
) -> RunResult:
    """Run a job on Spark. `master` and `settings` are those of `spark_context.opened`.

    Raises `JobError` before anything is changed, and `JobFailed` with the traceback of user code.
    """
    spark_context.check(spec)
    with (
        OneLineInterrupt(),
        tempfile.TemporaryDirectory(prefix="mapreduce-") as folder,
        SparkRun(spec, code, Path(folder)) as job,
        spark_context.opened(spec, master, settings or {}) as spark,
        spark_context.own_processes(spark),
    ):
        return job.run(spark, progress or (lambda status: None))


class SparkRun(LocalRun):
    """One run of a job on Spark. Its folder in the output has the data between steps."""

    def __init__(self, spec: JobSpec, code: bytes, scratch: Path) -> None:
        self._id = f"{spec.name}-{uuid.uuid4().hex[:8]}"
        self._folder = f"{spec.output.rstrip('/')}/{TEMPORARY}/{self._id}"
        super().__init__(spec, code, MemoryStore(), scratch, between=self._folder)
        self._code = code
        self._split_points: dict[str, bytes] = {}

    def run(self, spark: "SparkContext", progress: Progress) -> RunResult:
        """Run all subjobs, and publish the output."""
        output = self._local_folder()
        spec = self._sent(spark)
        while True:
            subjob = msgspec.structs.replace(
                self._run.subjob_spec, run=self._id, spec=spec, code=self._code
            )
            common = Common(subjob, self._split_points, str(Path.cwd()), output)
            status, ended = self._run_subjob(spark, common, progress)
            results = [task.result for task in ended]
            for task in ended:
                self._split_points |= task.split_points
            if error := self._commit(status, results):
                raise JobFailed(self.spec.name, "failed", error)
            if self._run.is_last:
                return self.result()
            self._run.advance(status, results)
            self._run.plan(self._store)

    def _local_folder(self) -> str:
        """Create the run's folder if the output is local, so that tasks can check that they see it.
        Returns "" for an output at a URL."""
        if is_url(self._folder):
            return ""
        Path(self._folder).mkdir(parents=True)
        return self._folder

    def _sent(self, spark: "SparkContext") -> JobSpec:
        """Send the side files and modules to all machines. Returns the job with their new names."""

        def sent(side: SideFile) -> SideFile:
            return msgspec.structs.replace(side, path=_add_file(spark, Path(side.path)))

        return msgspec.structs.replace(
            self.spec,
            files=tuple(map(sent, self.spec.files)),
            modules=tuple(map(sent, self.spec.modules)),
        )

    def _run_subjob(
        self, spark: "SparkContext", common: Common, progress: Progress
    ) -> tuple[JobStatus, list[Ended]]:
        """Run the map and reduce tasks of a subjob. Returns their final status and results, in task
        order."""
        tasks = [
            self._run.task_spec(AttemptId(TaskId(self._run.job, "map", index), 1), lambda job: ())
            for index in range(len(self._run.splits))
        ]
        reducers = self._run.reducers
        shared = spark.broadcast(common)
        mapped = spark.parallelize(tasks, len(tasks)).flatMap(partial(spark_tasks.run_map, shared))
        if reducers:
            shuffled = _shuffled(mapped, reducers)
            results = shuffled.mapPartitionsWithIndex(partial(spark_tasks.run_reduce, shared))
        else:
            results = mapped.values()
        stages = SparkStages(spark, f"{self._id}.{self._run.job}", len(tasks), reducers)
        try:
            ended = self._collected(spark, stages, results, progress)
        finally:
            shared.unpersist()
        ended.sort(key=lambda task: task.task)
        return self._status(stages, ended), ended

    def _status(self, stages: SparkStages, ended: Sequence[Ended] = ()) -> JobStatus:
        return self._run.as_job_status(stages.status(ended))

    def _collected(
        self, spark: "SparkContext", stages: SparkStages, results: "RDD[Any]", progress: Progress
    ) -> list[Any]:
        """Compute and return `results` in another thread, so that this one can report the progress
        and be interrupted. Afterwards no attempt is running."""

        def collect() -> list[Any]:
            spark.setJobGroup(stages.group, self.spec.name, interruptOnCancel=True)
            return list(results.collect())

        with ThreadPoolExecutor(1, thread_name_prefix="spark") as thread:
            future = thread.submit(collect)
            try:
                while wait([future], _LOOK_S).not_done:
                    progress(self._status(stages))
            finally:
                _settle(spark, stages, future)
            if error := future.exception():
                raise JobFailed(self.spec.name, "failed", _explained(error)) from None
            return future.result()


def _add_file(spark: "SparkContext", path: Path) -> str:
    """Send a file to all executors. Returns its name for `SparkFiles.get`: a hash of its content.

    Spark can't forget a file, and a new executor fails unless it can fetch all. So Spark gets a
    copy in its own folder, which it deletes when the context stops.
    """
    from pyspark import SparkFiles

    with path.open("rb") as file:
        name = hashlib.file_digest(file, "sha256").hexdigest()
    copy = Path(SparkFiles.getRootDirectory(), "side-files", name).absolute()
    if not copy.exists():
        copy.parent.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(dir=copy.parent) as unfinished:
            Path(shutil.copy(path, unfinished)).replace(copy)
    spark.addFile(copy.as_uri())
    return name


def _shuffled(mapped: "RDD[tuple[int, Record]]", partitions: int) -> "RDD[Record]":
    """Bring all records of a partition together. `RDD.partitionBy` does the same, but holds up to a
    thousand blocks of a map task in memory."""
    from pyspark import RDD
    from pyspark.serializers import BatchedSerializer, CPickleSerializer

    spark = mapped.context
    java = spark._jvm
    pickled = mapped.mapPartitions(partial(spark_tasks.pickled, partitions), True)
    pickled._bypass_serializer = True
    pairs = java.PairwiseRDD(pickled._jrdd.rdd()).asJavaPairRDD()
    shuffled = pairs.partitionBy(java.PythonPartitioner(partitions, 0))
    return RDD(java.PythonRDD.valueOfPair(shuffled), spark, BatchedSerializer(CPickleSerializer()))


def _settle(spark: "SparkContext", stages: SparkStages, future: "Future[list[Any]]") -> None:
    """Cancel the tasks if `future` is not done. Wait until no attempt is running, as one that Spark
    has killed could still write to the output."""
    from py4j.protocol import Py4JError

    with contextlib.suppress(OSError, Py4JError):  # Java has ended
        while not future.done():
            spark.cancelJobGroup(stages.group)
            wait([future], _LOOK_S)
        deadline = time.monotonic() + _SETTLE_S
        while not stages.is_quiet() and time.monotonic() < deadline:
            time.sleep(_LOOK_S / 10)


def _explained(error: BaseException) -> str:
    """The error of a task, without the frames of Spark; or Spark's own message."""
    text = str(error)
    if spark_tasks.MARK in text:
        return text.split(spark_tasks.MARK)[1]
    if missing := re.search(r"No module named '(\w+)", text):
        return (
            f"Spark's Python has no module {missing[1]}: install dynamo-mapreduce on all machines, "
            "and set PYSPARK_PYTHON to the Python that has it before Spark starts"
        )
    reasons = re.findall(r"(?:SparkException|Exception): (.*)", text)
    return reasons[0] if reasons else text
