"""Runs a job on Apache Spark, and writes the same files as the other runners.

Spark schedules and retries tasks, starts backups, and shuffles (see `scheduler`). The task code
(`mapreduce.engine.tasks`) and the handling of steps and commits
(`mapreduce.engine.runs.lifecycle`) are shared with the other runners.
"""

import gc
import hashlib
import itertools
import shutil
import tempfile
import time
import uuid
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

import mapreduce.runners.spark.context as spark_context
import mapreduce.runners.spark.scratch as spark_scratch
import mapreduce.runners.spark.tasks as spark_tasks
from dynamo.store import MemoryStore
from dynamo.system import atomic, lookup
from dynamo.system.interrupts import OneLineInterrupt
from mapreduce.data.held_files import open_safely
from mapreduce.data.outputs import is_remote
from mapreduce.data.outputs.parts import tag_for
from mapreduce.data.outputs.tree import temporary_folder
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.specs import JobSpec, SideFile, SubjobSpec, Task
from mapreduce.engine.scheduling.events import AttemptId, AttemptWon, TaskId, Tick
from mapreduce.errors import JobError
from mapreduce.features.outcomes import FullResult
from mapreduce.runners.driver import Driver
from mapreduce.runners.result import OutputKind, Progress, RunResult
from mapreduce.runners.spark.context import in_own_processes
from mapreduce.runners.spark.failures import FailureWatch
from mapreduce.runners.spark.jobs import SparkJob, explained
from mapreduce.runners.spark.local_folders import SCRATCH, LocalOutput, Refused
from mapreduce.runners.spark.scheduler import SparkScheduler
from mapreduce.runners.spark.stages import SparkStages
from mapreduce.runners.spark.tasks import Common, Ended, Record

if TYPE_CHECKING:
    from pyspark import RDD, SparkContext


def run(
    spec: JobSpec,
    code: bytes,
    output_kind: OutputKind = "named",
    *,
    master: str | None = None,
    settings: Mapping[str, str] | None = None,
    progress: Progress | None = None,
) -> RunResult:
    """Run a job on Spark. `master` and `settings` are those of `spark_context.opened`.

    A temporary output is in TMPDIR, and is replaced by a folder in the scratch location if Spark's
    configuration names one.

    Raises `JobError` before anything is changed, and `JobFailed` with the traceback of user code.
    """
    spark_context.check(spec)
    if output_kind != "named" and (scratch := spark_context.setting(SCRATCH)):
        spec = msgspec.structs.replace(spec, output=spark_scratch.new_folder(scratch))
        result = run(spec, code, master=master, settings=settings, progress=progress)
        spark_scratch.delete_with(result, spec.output)
        # fsspec's exceptions leave cycles that refer to our callers' frames, and so to the result.
        gc.collect()
        return result
    with (
        OneLineInterrupt(),
        tempfile.TemporaryDirectory(prefix="mapreduce-") as folder,
        SparkDriver(spec, code, Path(folder), output_kind, progress) as driver,
        driver.keep_work_on_error(),
        spark_context.taking_turns(),
        spark_context.opened(driver.spec, master, settings or {}) as spark,
    ):
        driver.run_on(spark)
    return driver.result()


class SparkDriver(Driver):
    """Drives one run on Spark. Data between steps is kept in a temporary folder in the output."""

    def __init__(
        self,
        spec: JobSpec,
        code: bytes,
        scratch: Path,
        output_kind: OutputKind,
        progress: Progress | None,
    ) -> None:
        self._id = f"{spec.name}-{uuid.uuid4().hex[:8]}"
        temporary = temporary_folder(self._id if spec.updates_table else "")
        output = spec.output.removeprefix("file://").rstrip("/")
        self._folder = f"{output}/{temporary}/{tag_for(self._id)}"
        self._output_kind = output_kind
        self._spark_jobs = itertools.count(1)
        self._scheduler = scheduler = SparkScheduler()
        super().__init__(
            spec,
            code,
            MemoryStore(),
            scratch,
            scheduler,
            between=self._folder,
            progress=progress,
            unique_id=self._id,
        )
        self.run.can_skip_tasks = False

    def run_on(self, spark: "SparkContext") -> None:
        """Run the job to its end. Afterwards no attempt is running."""
        output = self._local_output(spark)
        self._scheduler.launch = partial(self._launch, spark, output, self._sent(spark))
        self.run_errand = partial(self._run_errand, spark, output)
        self._scheduler.failures = FailureWatch(spark, self.spec)
        try:
            self.begin()
            while not self.ended:
                self._scheduler.wait()
                self.handle(Tick())
        finally:
            self._scheduler.cancel()

    def _run_errand(
        self, spark: "SparkContext", output: LocalOutput, subjob: SubjobSpec, tasks: Sequence[Task]
    ) -> list[FullResult]:
        # Auxiliary tasks on Spark load no user code, so they need no side files or modules.
        spec = msgspec.structs.replace(subjob.spec, files=(), modules=())
        output = output._replace(max_returned_bytes=0)  # these tasks also read from the output
        common = Common(msgspec.structs.replace(subjob, spec=spec), {}, str(Path.cwd()), output)
        stages = self._new_stages(spark, subjob.name, len(tasks))
        results = spark.parallelize(tasks, len(tasks)).map(partial(spark_tasks.run_alone, common))
        collect = partial(self._collect, in_own_processes(results, spec))
        try:
            return [ended.result for ended in SparkJob(spark, spec.name, stages, collect).results()]
        except Exception as error:
            raise JobError(explained(error)) from None

    def _new_stages(
        self, spark: "SparkContext", name: str, maps: int, reduces: int = 0
    ) -> SparkStages:
        return SparkStages(spark, f"{self._id}.{name}.{next(self._spark_jobs)}", maps, reduces)

    def _local_output(self, spark: "SparkContext") -> LocalOutput:
        """Create the run's temporary folder, by which tasks tell whether they share this disk."""
        if is_remote(self._folder):
            return LocalOutput()
        Path(self._folder).mkdir(parents=True)
        output = LocalOutput(self._folder, is_in_tmpdir=self._output_kind != "named")
        may_return = self._output_kind == "result" and len(self.spec.steps) == 1
        if not may_return or spark_context.is_on_one_machine(spark):
            return output
        return output._replace(max_returned_bytes=spark_context.result_limits(spark).task_bytes)

    def _collect(self, results: "RDD[Ended]") -> list[Ended]:
        """Run the tasks, and write the files that they return. Raise `Refused` if one was."""
        ended: list[Ended] = results.collect()
        if refusal := next((task.refusal for task in ended if task.refusal), ""):
            raise Refused(refusal)
        for task in ended:
            for name, content in task.files.items():
                Path(self.spec.output, name).write_bytes(content)
        return [task._replace(files={}) for task in ended]

    def _sent(self, spark: "SparkContext") -> JobSpec:
        """Send side files and modules to all executors, and return a spec with their new names."""

        def sent(side: SideFile) -> SideFile:
            return msgspec.structs.replace(side, path=_add_file(spark, Path(side.path)))

        return msgspec.structs.replace(
            self.spec,
            files=tuple(map(sent, self.spec.files)),
            modules=tuple(map(sent, self.spec.modules)),
        )

    def _launch(
        self,
        spark: "SparkContext",
        output: LocalOutput,
        spec: JobSpec,
        name: str,
        reused: Sequence[AttemptWon],
    ) -> SparkJob[Ended]:
        """Start the map and reduce tasks of a subjob, unless all are `reused`."""
        subjob = self.run.subjobs[name]
        maps = len(subjob.layout.splits)
        stages = self._new_stages(spark, name, maps, subjob.reducers)
        if reused:
            now = time.time()
            done = [Ended(AttemptId(won.attempt.task, 1), won.result, now) for won in reused]
            return SparkJob(spark, spec.name, stages, lambda: done)
        sampled_step = spec.first_pass(subjob.step)
        points_key = store_keys.split_points(self.run.id, sampled_step)
        points = self._store.get(points_key).values
        for_tasks = {store_keys.split_points(self._id, sampled_step): data for data in points}
        subjob_spec = msgspec.structs.replace(
            self.run.subjob_spec(subjob),
            attached_bytes=0,  # Spark shuffles the stored blocks.
            run=self._id,
            spec=spec,
            code=self._code,
            compares_libraries=not spark_context.is_on_one_machine(spark),
        )
        common = Common(subjob_spec, for_tasks, str(Path.cwd()), output, spark.defaultParallelism)
        tasks = [
            self.run.task_spec(AttemptId(TaskId(name, "map", index), 1)) for index in range(maps)
        ]
        shared = spark.broadcast(common)
        reports = self._scheduler.failures.reports
        run_map = partial(spark_tasks.run_map, shared, reports)
        run_reduce = partial(spark_tasks.run_reduce, shared, reports)
        mapped = spark.parallelize(tasks, len(tasks)).flatMap(run_map)
        if subjob.reducers:
            shuffled = _shuffled(mapped, subjob.reducers, spec)
            results = shuffled.mapPartitionsWithIndex(run_reduce)
        else:
            results = mapped.values()
        results = in_own_processes(results, spec)

        def compute() -> list[Ended]:
            try:
                ended = self._collect(results)
            finally:
                shared.unpersist()
            for computed in (data for task in ended for data in task.split_points.values()):
                self._store.put(points_key, computed)
            return ended

        limit = output.max_returned_bytes and spark_context.result_limits(spark).job_bytes
        return SparkJob(spark, spec.name, stages, compute, max_result_bytes=limit)


def _add_file(spark: "SparkContext", path: Path) -> str:
    """Send a file to all executors. Returns its name for `SparkFiles.get`: a hash of its content.

    Spark can't forget a file, and a new executor fails unless it can fetch all. So Spark gets a
    copy in its own folder, which it deletes when the context stops.
    """
    from pyspark import SparkFiles

    with open_safely(path) as file:
        name = hashlib.file_digest(file, "sha256").hexdigest()
        copy = Path(SparkFiles.getRootDirectory(), "side-files", name).absolute()
        if not lookup.exists(copy):
            copy.parent.mkdir(exist_ok=True)
            file.seek(0)
            with atomic.replacing(copy) as partial, partial.open("wb") as target:
                shutil.copyfileobj(file, target)
                shutil.copymode(path, partial)
    spark.addFile(copy.as_uri())
    return name


def _shuffled(mapped: "RDD[tuple[int, Record]]", partitions: int, spec: JobSpec) -> "RDD[Record]":
    """Shuffle the records to their partitions.

    `RDD.partitionBy` does the same, but holds up to a thousand blocks of a map task in memory.
    """
    from pyspark import RDD
    from pyspark.serializers import BatchedSerializer, CPickleSerializer

    spark = mapped.context
    java = spark._jvm
    pickled = mapped.mapPartitions(partial(spark_tasks.pickled, partitions), True)
    pickled._bypass_serializer = True
    pairs = java.PairwiseRDD(in_own_processes(pickled, spec)._jrdd.rdd()).asJavaPairRDD()
    shuffled = pairs.partitionBy(java.PythonPartitioner(partitions, 0))
    return RDD(java.PythonRDD.valueOfPair(shuffled), spark, BatchedSerializer(CPickleSerializer()))
