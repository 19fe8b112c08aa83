"""Runs one task of a finished cluster job again in this process, for a debugger.

It reads the input of the task from the store and runs the user's code. It stores nothing there. The
pieces for a reduce task are deleted at the end of a run, so all map tasks run again first, and
their pieces go to a local folder.
"""

import contextlib
import functools
import os
import pickle
import tempfile
from collections.abc import Generator, Iterator
from pathlib import Path
from typing import Any, Literal, NamedTuple

from msgspec.structs import replace

from dynamo import files
from dynamo.store import Store
from mapreduce.api import Pair
from mapreduce.cluster import records
from mapreduce.cluster.master.stored import saved_subjobs
from mapreduce.data.formats.pickled import NO_KEY
from mapreduce.data.inputs import Split
from mapreduce.data.outputs.folder import FolderOutput
from mapreduce.data.slices import summary_of_splits
from mapreduce.engine.plan import auto_reducers, store_keys
from mapreduce.engine.plan.plan import ExecutionPlan
from mapreduce.engine.plan.specs import JobSpec, MapTask, ReduceTask, SubjobSpec, TaskSpec
from mapreduce.engine.runs.run import step_folder
from mapreduce.engine.scheduling.events import AttemptId, TaskId
from mapreduce.engine.scheduling.tasknames import TaskName
from mapreduce.engine.tasks import attempts, mapping
from mapreduce.engine.tasks.attempt_context import AttemptContext, AttemptEnvironment
from mapreduce.engine.tasks.attempt_output import AttemptOutput
from mapreduce.engine.usercode import calling
from mapreduce.engine.usercode.isolation import pools
from mapreduce.engine.usercode.isolation.taskcode import TaskCode
from mapreduce.engine.usercode.shipping import loading, sidefiles, stored_code
from mapreduce.engine.usercode.shipping.sidefiles import SideFiles
from mapreduce.errors import JobError
from mapreduce.executor.loaded_code import with_requirements
from mapreduce.features.environments.program_secrets import of_environment
from mapreduce.features.report.record import JobRecord
from mapreduce.features.skipping.record_ranges import all_records
from mapreduce.runners.local.packstore import PackStore
from mapreduce.values.snapshots import snapshot


def replay(store: Store, record: JobRecord, task: TaskName) -> Generator[Pair, None, None]:
    """Run a task of the job's latest run again, and yield its output pairs.

    Errors of user code are raised during iteration. A dataset item that is not a pair is
    yielded with the key None.

    `record` is the job's record from the master. Raises `JobError` if the task does not exist, or
    if its input was deleted: the store keeps the input of the latest run, and of the data between
    steps only what the unfinished steps of a failed run read.
    """
    spec, code = records.read_spec(store, record.name)
    # Only workers receive the values of the job's variables, so use this process's values.
    env = {name: os.environ.get(name, "") for name in spec.env}
    secrets = {name: value for name, value in of_environment() if name in spec.secrets}
    spec = replace(spec, env=env, secrets=secrets)
    splits, reducers = _plan(store, record, spec, task)
    with contextlib.ExitStack() as resources:
        scratch = Path(resources.enter_context(tempfile.TemporaryDirectory(prefix="mapreduce-")))
        side_files = SideFiles(spec, record.run, "store", store, scratch)
        code = stored_code.fetched(spec, code, side_files.find)
        resources.enter_context(with_requirements(spec, side_files))
        resources.enter_context(sidefiles.importable(side_files.modules()))
        resources.enter_context(pools.code_importable(spec, code, record.run, scratch))
        load = functools.partial(loading.load, spec, code, record.run)
        task_code = resources.enter_context(contextlib.closing(TaskCode(spec, load, side_files)))
        pieces = PackStore(scratch / "pieces")
        (scratch / "pieces").mkdir()
        key = store_keys.split_points(record.run, spec.first_pass(task.step))
        if (split_points := store.get(key).value) is not None:
            pieces.put(key, split_points)  # tasks read them from `pieces`
        environment = AttemptEnvironment(
            store, pieces, "store", scratch, side_files, url_variables=spec.env
        )
        replayed = _Replay(spec, record.run, task, splits, reducers, task_code, environment)
        pairs = replayed.mapped() if task.kind == "map" else replayed.reduced()
        for key, value in resources.enter_context(contextlib.closing(pairs)):
            yield None if type(key) is bytes and key == NO_KEY else key, value


def variables_here(spec: JobSpec) -> dict[str, str]:
    """Return this process's values of the job's environment variables.

    Raises `JobError` if a variable is not set.
    """
    if missing := [name for name in spec.env if name not in os.environ]:
        raise JobError(
            f"job {spec.name!r} has the environment variable {missing[0]}, whose value only its "
            "workers get: export it here for the replay"
        )
    return {name: os.environ[name] for name in spec.env}


class _Replay(NamedTuple):
    spec: JobSpec
    run: str
    task: TaskName
    splits: list[Split]
    reducers: int
    code: TaskCode
    environment: AttemptEnvironment

    def mapped(self) -> Generator[Pair, None, None]:
        pairs = []
        with self._opened(self._task_spec("map", self.task.number)) as task:
            for pair in map(calling.check_pair, mapping.map_split(task)):
                pairs.append(snapshot(pair))
                yield pair
            attempts.store_pairs(task, pairs)  # some errors occur only when pairs are stored

    def reduced(self) -> Generator[Pair, None, None]:
        pieces = []
        for index in range(len(self.splits)):
            with self._opened(self._task_spec("map", index)) as task:
                map_output = attempts.store_pairs(task, mapping.map_split(task))
            pieces += [piece for piece in map_output if piece.partition == self.task.number]
        with self._opened(self._task_spec("reduce", self.task.number, tuple(pieces))) as task:
            yield from map(calling.check_pair, attempts.reduce_partition(task))

    def _task_spec(self, kind: Literal["map", "reduce"], index: int, pieces: Any = ()) -> TaskSpec:
        attempt = AttemptId(TaskId(self.subjob.name, kind, index), 1)
        if kind == "map":
            return MapTask(attempt=attempt, split=self.splits[index])
        return ReduceTask(attempt=attempt, pieces=pieces)

    @property
    def subjob(self) -> SubjobSpec:
        step = self.task.step
        plan = ExecutionPlan(self.spec)
        folder_of = functools.partial(step_folder, records.work_folder(self.run))
        return SubjobSpec(
            name=store_keys.subjob(self.run, step),
            spec=self.spec,
            run=self.run,
            step=step,
            inputs=plan.inputs(step, folder_of),
            input_steps=plan.input_steps(step),
            output=self.spec.output,
            output_format=self.spec.output_format,
            partitions=self.reducers,
            input_summary=summary_of_splits(self.splits),
            broadcast=tuple((folder_of(sent), {}) for sent in self.spec.steps[step].broadcast),
        )

    @contextlib.contextmanager
    def _opened(self, task_spec: TaskSpec) -> Iterator[AttemptContext]:
        """Yield the context for a task, whose named outputs go to the scratch folder."""
        folder = FolderOutput(self.environment.scratch / "named")
        output = AttemptOutput(self.subjob, task_spec.attempt, folder, folder)
        with output, self.code.task(self.subjob, task_spec) as program:
            task = attempts.make_context(
                self.subjob,
                task_spec,
                program,
                self.environment,
                output,
                all_records(self.subjob.spec),
            )
            with attempts.enter_user_code(task):
                yield task
                output.close()


def _reducers(store: Store, run: str, spec: JobSpec, step: int, splits: list[Split]) -> int:
    wanted = spec.steps[step].reducers
    if wanted != "auto":
        return wanted
    if not spec.steps[step].is_second_pass:
        return auto_reducers.for_splits(splits, spec)
    # The first pass chose the number, but its splits are not stored if it was reused.
    split_points = store.get(store_keys.split_points(run, spec.first_pass(step))).value
    return len(pickle.loads(split_points)) + 1 if split_points else 1


def _plan(
    store: Store, record: JobRecord, spec: JobSpec, task: TaskName
) -> tuple[list[Split], int]:
    """Return the splits and the number of reducers of the task's step.

    Raises `JobError` if the task can't be replayed.
    """
    if not record.run:
        raise JobError(f"job {record.name!r} has not run yet; `mapreduce run_job` starts it")
    if task.step >= len(spec.steps):
        raise JobError(
            f"job {record.name!r} has no step {task.step + 1}; its last is step {len(spec.steps)}"
        )
    splits = saved_subjobs.find_splits(store, store_keys.subjob(record.run, task.step))
    if not splits:
        raise JobError(
            f"step {task.step + 1} of job {record.name!r} has not been planned in its latest "
            f"run, {record.run}: there is nothing to replay"
        )
    for need in ExecutionPlan(spec).needs(task.step):
        if not files.paths_under(store, step_folder(records.work_folder(record.run), need)):
            raise JobError(
                f"step {task.step + 1} of job {record.name!r} reads the output of step "
                f"{need + 1}, which was deleted when no step needed it any more. Such a step can "
                "be replayed only if it has failed. To debug it, run the job with the `inline` "
                "runner"
            )
    reducers = _reducers(store, record.run, spec, task.step, splits)
    count = len(splits) if task.kind == "map" else reducers
    if task.number >= count:
        raise JobError(
            f"step {task.step + 1} of job {record.name!r} has {count} {task.kind} tasks, "
            f"numbered from 0; there is no {task.number}"
        )
    return splits, reducers
