"""`Job`, which describes a job's steps, inputs and outputs, and runs it.

Task processes don't import this module, because it imports the runners.
"""

import contextlib
import copy
import dataclasses
import functools
import inspect
import os
import tempfile
from collections.abc import Callable, Iterable, Mapping, Sequence, Set
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, Never, NewType, get_args

import msgspec

from dynamo.store import Store
from dynamo.system import lookup
from mapreduce.api import (
    Given,
    Input,
    Items,
    Mapper,
    Reducer,
    Result,
    Step,
    check_partition_reducer,
    inputs_in,
    is_partition_reducer,
)
from mapreduce.api.option_values import as_flag, as_paths, as_str, as_strict_flag
from mapreduce.data import formats
from mapreduce.data.inputs import InputSpec
from mapreduce.engine.plan import graph, options, plan_version
from mapreduce.engine.plan.options import JobOptions
from mapreduce.engine.plan.result_parts import ResultParts
from mapreduce.engine.plan.specs import (
    INTERMEDIATE_FORMAT,
    Code,
    Compared,
    Dependency,
    JobSpec,
    Read,
    StageHints,
    StepSpec,
)
from mapreduce.engine.processes import inheritance
from mapreduce.engine.usercode import (
    async_mappers,
    calling,
    functions,
    method_checks,
    preloading,
)
from mapreduce.engine.usercode.executables import streaming
from mapreduce.engine.usercode.isolation import program_seeds
from mapreduce.engine.usercode.isolation.program_seeds import FirstSeeds
from mapreduce.engine.usercode.shipping import items, loading, pickling, sidefiles, stored_code
from mapreduce.errors import InputMissing, JobError
from mapreduce.executor.templates import early
from mapreduce.features.checks import check_spec
from mapreduce.features.environments import masking, program_secrets, variables
from mapreduce.features.environments import requirements as requirements_file
from mapreduce.runners import dispatch, result_inputs
from mapreduce.runners.result import OutputKind, Progress, RunResult, warn_of_modules

if TYPE_CHECKING:
    from mapreduce.runners.cluster.client import Cluster
else:
    Cluster = NewType("Cluster", object)  # for `typing.get_type_hints`, without the slow import

Runner = Literal["local", "inline", "cluster", "spark"]

_DEFAULT = JobOptions()


class Job:
    """A MapReduce job. It only describes the work, so it can be run any number of times.

    For a job with one step, pass the arguments of `Step` to the job itself; None stands for the
    default of `Step`. For several steps, pass `steps`.

    Numeric options accept floats such as `256e6`, and NumPy numbers. For a flag, strings such as
    "1" and "yes" mean True, and "", "0" and "no" mean False.

    docs/guides/jobs.md is the tutorial. The detailed rules are in
    docs/reference/inputs-and-outputs.md, docs/guides/reuse.md and docs/reference/scheduling.md.

    Args:
        name: The job's name in messages and on a cluster.
        mapper: A `Mapper` class, or a function of `(value)` or `(key, value)` that yields pairs.
        reducer: A `Reducer` class, a function of `(key, values)` that yields pairs, or a name
            such as "sum".
        combiner: Merges each key's values inside the map tasks, as `operator.add` does.
        reducers: Number of reduce tasks, or "auto". See `Step` for these four arguments, and for
            `partitioner`, `do_hash`, `sort_key`, `group_key`, `sort_values`, `descending`,
            `total_order`, `concurrency`, `cpus`, `memory`, `gpus`, `broadcast`, `max_splits` and
            `stable_splits`.
        steps: The job's steps. Each reads the previous step, or the inputs that it names. The
            last step writes the output.
        inputs: What to read if `run` receives no inputs: paths, `Items`, results or `Input`s.
        input_format: How files are divided into records: see docs/reference/formats.md. The
            mapper's value is a line with "text", and a dict with "csv:header=yes". Plain "csv"
            gives a list of strings for each row, including the header row.
        output_format: How pairs are written to files. "text" writes lines of `key TAB value`.
        outputs: Further outputs for `Context.emit(..., to=NAME)`, as a dict from name to format.
        merged: Write one output file instead of one for each reducer.
        partition_by: Fields of the values by which rows are divided into folders such as
            `year=2024`.
        overwrite: True replaces an earlier output once the new output is complete. "partitions"
            replaces only the partition folders that receive rows.
        append: Add the job's files to an earlier output.
        files: One or more local files to send to the tasks, which find them with `Context.file`.
        modules: One or more paths of Python modules to send to the tasks.
        modules_by_value: Send your other modules in their current state, with any runner.
        env: Environment variables for tasks: a dict, or names of this program's variables.
        requirements: Libraries that workers install: a requirements file, or a list of its lines.
        params: Values for `Context.params`. They are converted to strings.
        profile: Find the lines of the job's code that take the most time; see `RunResult.profile`.
        max_attempts: The job fails when one task has failed this many times.
        split_bytes: Maximum input size of a map task. The default depends on the input.
        least_split_bytes: Minimum input size of a map task.
        task_per_file: Run one map task for each file, whatever its size.
        combine_files: Let a map task read several small files.
        memory_bytes: How much a task buffers before it spills to disk.
        time_limit_s: An attempt fails if it runs longer than this. 0 means no limit.
        memory_limit_bytes: An attempt fails if it uses more memory than this. 0 means no limit.
        skip_bad_records: How many records each task may skip because the job's code fails on them.
        max_rejects: The job fails, and commits no output, if it rejects or skips more items than
            this in all. For the default, see docs/reference/dataset-methods.md#a-limit-on-rejects.
        reuse: Skip tasks that have finished before with the same input, code and options.
        reuse_despite_changes: Also skip the tasks that the last run finished with different code.
        reuse_check: Run a sample of the reused tasks again, and fail if a result differs.
        depends_on: Further paths and values. If they change, tasks are not reused.
        labels: Names and values by which `Cluster.jobs` and `mapreduce jobs` find the job.
        priority: The job's weight when its user's share of a cluster's slots is divided among
            that user's jobs. A job with priority 2 receives twice as many slots as a job with
            priority 1. Other users' shares are not affected.
        max_running: Maximum number of tasks that run at the same time. 0 means no limit.
        slow_start: Reduce tasks may start when this fraction of the map tasks is done.
        backups: Start second attempts of slow tasks near the end of a stage. Defaults to True,
            except in steps with async mappers, rate limits or remembered calls, on Spark, and
            under `mapreduce cluster`. Local runs never start backups.
        **unknown: Any other argument is an error.

    Raises:
        JobError: An argument is invalid or unknown.

    Examples:
        >>> from mapreduce import Items, Job
        >>> def words(line):
        ...     for word in line.split():
        ...         yield word, 1
        >>> job = Job("wordcount", mapper=words, reducer="sum")
        >>> list(job.run(Items(["to be or", "not to be"])))
        [('be', 2), ('not', 1), ('or', 1), ('to', 2)]
    """

    _temporary_output: OutputKind = "result"
    """Who reads the output of a run for which the user has named no folder."""

    def __init__(
        self,
        name: str,
        *,
        mapper: Callable[..., Any] | None = None,
        reducer: Callable[..., Any] | str | None = None,
        combiner: Callable[..., Any] | str | None = None,
        reducers: int | Literal["auto"] | None = None,
        partitioner: Callable[..., Any] | None = None,
        do_hash: Callable[[Any], int] | None = None,
        sort_key: Callable[[Any], Any] | None = None,
        group_key: Callable[[Any], Any] | None = None,
        sort_values: bool | Callable[[Any], Any] | None = None,
        descending: bool | None = None,
        total_order: bool | None = None,
        concurrency: int | None = None,
        cpus: int | None = None,
        memory: int | str | None = None,
        gpus: int | None = None,
        broadcast: Sequence[Step] | None = None,
        max_splits: int | None = None,
        stable_splits: bool | None = None,
        steps: Sequence[Step] | None = None,
        inputs: Iterable[Given] | Given = (),
        input_format: str = "text",
        output_format: str = _DEFAULT.output_format,
        outputs: Mapping[str, str] | None = None,
        merged: bool = _DEFAULT.merged,
        partition_by: str | Iterable[str] = _DEFAULT.partition_by,
        overwrite: bool | Literal["partitions"] = _DEFAULT.overwrite,
        append: bool = _DEFAULT.append,
        files: Iterable[str | Path] | str | Path = (),
        modules: Iterable[str | Path] | str | Path = (),
        modules_by_value: bool = False,
        env: variables.Declared = (),
        requirements: requirements_file.Declared = (),
        params: Mapping[str, object] | None = None,
        profile: bool = _DEFAULT.profile,
        max_attempts: int = _DEFAULT.max_attempts,
        split_bytes: int | None = _DEFAULT.split_bytes,
        least_split_bytes: int = _DEFAULT.least_split_bytes,
        task_per_file: bool = _DEFAULT.task_per_file,
        combine_files: bool = _DEFAULT.combine_files,
        memory_bytes: int = _DEFAULT.memory_bytes,
        time_limit_s: float = _DEFAULT.time_limit_s,
        memory_limit_bytes: int = _DEFAULT.memory_limit_bytes,
        skip_bad_records: int = _DEFAULT.skip_bad_records,
        max_rejects: int | None = _DEFAULT.max_rejects,
        reuse: bool = _DEFAULT.reuse,
        reuse_despite_changes: bool = _DEFAULT.reuse_despite_changes,
        reuse_check: bool = _DEFAULT.reuse_check,
        depends_on: object = (),
        labels: Mapping[str, str] | None = None,
        priority: float = _DEFAULT.priority,
        max_running: int = _DEFAULT.max_running,
        slow_start: float = _DEFAULT.slow_start,
        backups: bool | None = _DEFAULT.backups,
        **unknown: Never,
    ) -> None:
        _refuse_unknown(unknown)
        one_step = {
            "mapper": mapper,
            "reducer": reducer,
            "combiner": combiner,
            "reducers": reducers,
            "partitioner": partitioner,
            "do_hash": do_hash,
            "sort_key": sort_key,
            "group_key": group_key,
            "sort_values": sort_values,
            "descending": descending,
            "total_order": total_order,
            "concurrency": concurrency,
            "cpus": cpus,
            "memory": memory,
            "gpus": gpus,
            "broadcast": broadcast,
            "max_splits": max_splits,
            "stable_splits": stable_splits,
        }
        self.name = as_str(name)
        self.steps = _steps(steps, one_step)
        self._has_reducers = reducers not in (None, "auto")
        self.inputs = inputs_in(inputs)
        _check_classes(self.steps, self.inputs, skip_bad_records)
        self.input_format = as_str(input_format)
        self.output_format = as_str(output_format)
        self.outputs = dict(outputs or {})
        self.files = as_paths(files)
        self.modules = as_paths(modules)
        self.modules_by_value = as_flag(modules_by_value)
        self.env = variables.parsed(env)
        self.requirements = requirements
        self.params = {key: str(value) for key, value in (params or {}).items()}
        self.merged = merged
        self.overwrite_partitions = overwrite == "partitions"
        self.overwrite = not self.overwrite_partitions and as_strict_flag(
            overwrite, 'overwrite must be True, False or "partitions"'
        )
        self.append = as_strict_flag(append, "append must be True or False")
        self.partition_by = (
            partition_by if isinstance(partition_by, str) else ",".join(partition_by)
        )
        self.profile = profile
        self.max_attempts = max_attempts
        self.split_bytes = split_bytes
        self.least_split_bytes = least_split_bytes
        self.task_per_file = task_per_file
        self.combine_files = combine_files
        self.memory_bytes = memory_bytes
        self.time_limit_s = time_limit_s
        self.memory_limit_bytes = memory_limit_bytes
        self.skip_bad_records = skip_bad_records
        self.max_rejects = max_rejects
        self.reuse = reuse
        self.reuse_despite_changes = reuse_despite_changes
        self.reuse_check = reuse_check
        self.depends_on = depends_on
        self.labels = {} if labels is None else options.checked_labels(labels)
        self.priority = priority
        self.max_running = max_running
        self.slow_start = slow_start
        self.backups = backups
        check_spec(self._build_spec(Code(), self.inputs, "", input_format, output_format))

    def run(
        self,
        *inputs: Given,
        output: str | Path | None = None,
        runner: Runner | None = None,
        processes: int | None = None,
        cluster: "str | os.PathLike[str] | Cluster | None" = None,
        progress: Progress | bool | None = None,
        reuse: bool | None = None,
    ) -> RunResult:
        """Run the job, wait until it ends, and return its result.

        Unless `cluster` is a `Cluster`, the program keeps its connections to a cluster for ten
        minutes, and its threads, jobs and datasets share them. It connects again after a fork,
        after a change of cluster.ini or of the key, and if the old connections receive no
        answer.

        Args:
            *inputs: Files, folders, globs, `Items`, results of other jobs, or `Input`s. A list
                is read as `Items`, unless it contains other inputs or strings, which are paths.
                With the "cluster" runner, paths that begin with / are in the store, and relative
                paths are local and are uploaded.
            output: The folder to write. Without it, the result contains the objects that the
                reducer yielded, in temporary files that are deleted with the result.
            runner: "local" (processes on this machine), "inline" (this process, for debuggers
                and tests), "cluster" or "spark". Defaults to "local", or to "cluster" if
                `cluster` is given. Under `mapreduce cluster`, the default is that command's
                cluster: see docs/guides/slurm.md.
            processes: Number of task processes for the "local" runner.
            cluster: A `Cluster`, or the path of a cluster.ini. The default is that of `Cluster()`.
            progress: True shows progress bars, or in a log one line per minute. False shows
                nothing. A function is called with each `JobStatus`. By default a terminal shows
                the bars after three seconds: see docs/guides/running-jobs.md#progress.
            reuse: Overrides the job's `reuse` option for this run.

        Returns:
            The result, which has the job's counters and iterates over its output pairs.

        Raises:
            JobError: The job can't start, for example because an input is missing.
            JobFailed: The job failed. The "inline" runner raises your code's own exception instead.

        Examples:
            >>> from pathlib import Path
            >>> _ = Path("towns.txt").write_text("Oslo\\nRome\\nOslo\\n")
            >>> job = Job("visits", mapper=lambda town: [(town, 1)], reducer="sum")
            >>> dict(job.run("towns.txt"))
            {'Oslo': 2, 'Rome': 1}
            >>> job.run("towns.txt", output="visits").parts
            ('part-00000',)
        """
        if reuse is not None:
            self = copy.copy(self)
            self.reuse = reuse
        runner = runner or (None if cluster is None else "cluster")
        if runner and runner not in get_args(Runner):
            raise JobError(f"no runner {runner!r}; there are {', '.join(get_args(Runner))}")
        if runner != "inline":
            _check_param_names(self.params)
        lists = [source for source in inputs if isinstance(source, list)]
        inputs = inputs_in(inputs)
        if runner == "cluster":
            # Imported lazily, because it loads gevent and zerorpc.
            from mapreduce.runners.cluster.client import cluster_of

            return cluster_of(cluster).run(self, *inputs, output=output, progress=progress)
        early.start_template(runner, has_env=bool(self.env))
        temp_folder = None
        if output is None:
            temp_folder = Path(
                tempfile.mkdtemp(prefix="mapreduce-out-", dir=inheritance.allocation())
            )
        try:
            output_path = str(temp_folder or output)
            imports_here = bool(self.modules) if runner == "inline" else runner != "spark"
            with contextlib.ExitStack() as run_ends:
                spec, code = self._pickled(
                    *inputs,
                    output=output_path,
                    as_objects=output is None,
                    same_machine=runner != "spark",
                    _run_ends=run_ends if imports_here else None,
                )
                streaming.check_installed(self.steps, spec.files)
                program = self._program(inputs)
                result = dispatch.run_with(
                    runner,
                    spec,
                    code,
                    progress,
                    processes=processes,
                    program=program,
                    output_kind="named" if temp_folder is None else self._temporary_output,
                )
        except BaseException as error:
            if isinstance(error, InputMissing) and any(error.path in paths for paths in lists):
                error.add_note("strings in a list are paths; to map the strings, use Items([...])")
            if temp_folder is not None and lookup.exists(temp_folder):
                temp_folder.rmdir()
            raise
        if temp_folder is not None:
            result._remove_with_me(temp_folder)
        self._advance_generators(inputs, result._summary.drawn)
        warn_of_modules(result)
        return result

    def _spec(
        self, code: Code, inputs: Iterable[Given], output: str, input_format: str | None = None
    ) -> JobSpec:
        """Return the `JobSpec` that a runner needs to run this job.

        If `inputs` is empty, the job's own inputs are used. `input_format` overrides both the
        job's format and the formats of these inputs.
        """
        sources = self._inputs(inputs)
        if input_format is not None:
            sources = tuple(
                source
                if isinstance(source.path, Items)
                else dataclasses.replace(source, format=input_format)
                for source in sources
            )
        names = input_format or self.input_format, self.output_format
        return self._with_files(self._build_spec(code, sources, output, *names), sources)

    def _pickled(
        self,
        *inputs: Given,
        output: str,
        as_objects: bool,
        same_machine: bool = False,
        _run_ends: contextlib.ExitStack | None = None,
    ) -> tuple[JobSpec, bytes]:
        """Return the job's `JobSpec` and its pickled code.

        With `as_objects`, the job writes pickled pairs, whatever its own output format is. With
        `_run_ends`, tasks receive the variables of the modules that they import, through a file
        that exists until that stack is closed.
        """
        sources = self._inputs(inputs)
        env = variables.resolved(self.env)
        imports_all = same_machine and not self.modules_by_value
        current = program_seeds.current()
        seeds = [
            program_seeds.combined(first.update(current) for first in self._first_seeds(step))
            for step in self.steps
        ]
        code, data = self._pickle(sources, env, imports_all=imports_all, run_ends=_run_ends)
        code = msgspec.structs.replace(
            code, libraries=preloading.of_program(), pipeline=plan_version.record()
        )
        if not same_machine:
            code = msgspec.structs.replace(code, program_variables=variables.set_by_program())
        names = self.input_format, "pickle" if as_objects else self.output_format
        spec = self._with_files(self._build_spec(code, sources, output, *names), sources)
        steps = (msgspec.structs.replace(s, seeds=own) for s, own in zip(spec.steps, seeds))
        spec = msgspec.structs.replace(spec, steps=tuple(steps))
        if env:
            from mapreduce.engine.usercode.own_modules import env_reads  # lazy: few jobs need it

            masking.warn_of_short(env)
            env_reads.warn(pickling.own_modules(imports_all, self._sent_modules()), env)
        if as_objects:
            spec = msgspec.structs.replace(
                spec, partition_by="", overwrite_partitions=False, append=False
            )
        return stored_code.stored(program_secrets.with_secrets(spec, data), data)

    def _first_seeds(self, step: Step) -> list[FirstSeeds]:
        """Return the seeds of a step's operations. Unlike a dataset, a job takes new seeds."""
        return [FirstSeeds()]

    def _advance_generators(self, inputs: Iterable[Given], drawn: Sequence[str] | None) -> None:
        """Advance the generators from which tasks drew, or with None those that the code names."""
        program = self._program(inputs)
        operations = [first for step in self.steps for first in self._first_seeds(step)]
        keys = program_seeds.named_by(program) if drawn is None else drawn
        program_seeds.advance(program, keys, operations)

    def _inference_options(self, store: Store | None, inputs: Sequence[Given]) -> dict[str, str]:
        """Sample the inputs, and return the options for `_compiled_with`.

        Only the job of a dataset has any. `store` is None unless the job is for a cluster.
        """
        return {}

    def _compiled_with(self, options: Mapping[str, Any]) -> "Job":
        """Return the job with the CSV types among `options`, if it needs any."""
        return self

    def _pickle(
        self,
        inputs: Iterable[Given],
        env: Mapping[str, str] | None,
        *,
        imports_all: bool,
        run_ends: contextlib.ExitStack | None = None,
    ) -> tuple[Code, bytes]:
        """Pickle the job's code, and return its description and the pickle.

        With `imports_all`, tasks import all of the program's modules except `__main__`, instead
        of receiving them in the pickle. If `env` is None, the program's settings are omitted.
        """
        sources = self._inputs(inputs)
        sent = self._sent_modules()
        needed = {name for part in items.paths_of(self.steps, sources) for name in part._names}
        subclasses: list[type] = []
        compare = functools.partial(
            _compared, subclasses=subclasses, sent=sent, env=env or {}, run_ends=run_ends
        )
        while True:  # Subclasses are found only in code that is pickled, and may lead to more code.
            program = self._program(sources)._replace(subclasses=tuple(subclasses))
            pickled = pickling.pickle_program(
                program,
                same_machine=imports_all,
                sent_as_files=sent,
                needed=needed,
                is_strict=self.modules_by_value,
                variables=env,
                compare=compare,
            )
            if len(subclasses) == len(program.subclasses):
                return pickled

    def _sent_modules(self) -> set[str]:
        return {Path(path).name.partition(".")[0] for path in self.modules}

    def _inputs(self, inputs: Iterable[Given]) -> tuple[Input, ...]:
        """Return the inputs passed to a run, or the job's own inputs if none were passed."""
        sources = inputs_in(inputs) or self.inputs
        # A runner could not detect missing job inputs if some steps name files of their own.
        if not sources and _is_graph(self.steps) and graph.reads_job_inputs(self.steps):
            raise JobError("a job needs an input: name a file or a folder")
        return sources

    def _program(self, inputs: Iterable[Given]) -> loading.Program:
        return loading.program_of(self.steps, self._inputs(inputs))

    def _with_files(self, spec: JobSpec, inputs: Sequence[Input]) -> JobSpec:
        """Add the side files, modules, environment, requirements and dependencies to `spec`."""
        # The constructor must not read these files, because a job's source file is also
        # executed on other machines, where the files may be missing.
        required = requirements_file.read(self.requirements)
        sent = [
            *self.files,
            *requirements_file.sent_files(required),
            *streaming.files_of(self.steps, graph.mappers_of(self.steps, inputs)[1:]),
        ]
        listed = items.side_files(items.paths_of(self.steps, inputs))
        env = variables.resolved(self.env)
        return msgspec.structs.replace(
            spec,
            steps=tuple(masking.masked_step(step, env) for step in spec.steps),
            files=sidefiles.joined(sidefiles.from_paths(sent), listed),
            modules=sidefiles.from_paths(self.modules),
            env=env,
            requirements=required,
            depends_on=_dependencies(self.depends_on),
        )

    def _build_spec(
        self,
        code: Code,
        inputs: Sequence[Input],
        output: str,
        input_format: str,
        output_format: str,
    ) -> JobSpec:
        """Build the `JobSpec` from the job's steps and options, without reading any side file."""
        streaming.check_output(self.steps[-1], output_format)
        files, results, steps = _compile_steps(self.steps, inputs, input_format)
        values = options.converted(JobOptions, self)
        return JobSpec(
            name=self.name,
            inputs=files,
            results=results,
            output=output,
            code=code,
            steps=tuple(map(self._completed, self.steps, steps)),
            python=loading.PYTHON,
            **{**values, "output_format": output_format},
        )

    def _completed(self, step: Step, spec: StepSpec) -> StepSpec:
        """Record in a step's spec whether the user chose the number of reducers.

        `PipelineJob` overrides this method to add a dataset's own hints.
        """
        return msgspec.structs.replace(spec, reduce_hints=StageHints(is_chosen=self._has_reducers))


def _check_param_names(params: Iterable[object]) -> None:
    """Raise `JobError` for a name that can't be sent to another process.

    The names are not converted, because the tasks would then look for them in vain.
    """
    if names := [name for name in params if not isinstance(name, str)]:
        raise JobError(f"the keys of `params` must be strings, not {names[0]!r}")


def _dependencies(depends_on: object) -> tuple[Dependency, ...]:
    if isinstance(depends_on, tuple) and not depends_on:
        return ()
    from mapreduce.engine.usercode.fingerprints import dependencies  # lazy: few jobs need it

    return dependencies.current_dependencies(depends_on)


def _compared(code: list[Any], by_value: Set[str], **job: Any) -> Compared:
    # Imported lazily, because commands do not need it.
    from mapreduce.engine.usercode.own_modules.submitter_checksums import compared

    return compared(code, by_value, **job)


def _compile_steps(
    steps: Sequence[Step], inputs: Sequence[Input], input_format: str
) -> tuple[tuple[InputSpec, ...], dict[int, ResultParts], tuple[StepSpec, ...]]:
    """Return the fields `inputs`, `results` and `steps` of a job's spec."""
    specs = [pickling.named(step) for step in steps]

    def label(index: int) -> str:
        return specs[index].label(index)

    edges = graph.edges_of(steps, inputs, label)
    mappers = graph.mappers_of(steps, inputs)[1:]
    numbers = {graph.key_of(mapper): at for at, mapper in enumerate(mappers, 1)}
    lists = items.paths_of(steps, inputs)
    files: dict[InputSpec, int] = {}
    results: dict[int, ResultParts] = {}

    for index, (step, step_edges) in enumerate(zip(steps, edges)):
        called = [edge.input.mapper or step.mapper for edge in step_edges]
        concurrency = async_mappers.concurrency_of(called, specs[index].concurrency)
        specs[index] = msgspec.structs.replace(specs[index], concurrency=concurrency)

    def read(step: Step, edge: graph.Edge) -> Read:
        input_mapper = edge.input.mapper
        mapper = step.mapper if input_mapper is None else input_mapper
        number = 0 if input_mapper is None else numbers[graph.key_of(input_mapper)]
        if edge.step is not None:
            _check_tables(mapper, INTERMEDIATE_FORMAT)
            return Read(step=edge.step, mapper=number)
        path, name, parts = _locate(edge.input, input_format, lists)
        _check_tables(mapper, name)
        is_copy = getattr(edge.input.path, "_is_temporary", False)
        name = streaming.input_format(mapper, name)
        file = InputSpec(path, name, number, is_copy, edge.input._partitions)
        index = files.setdefault(file, len(files))
        if parts:
            results[index] = parts
        return Read(input=index)

    reads = [
        tuple(read(step, edge) for edge in step_edges) for step, step_edges in zip(steps, edges)
    ]
    if _is_graph(steps):
        specs = [
            msgspec.structs.replace(
                spec, reads=step_reads, broadcast=graph.broadcast_to(steps, at, label)
            )
            for at, (spec, step_reads) in enumerate(zip(specs, reads))
        ]
    return tuple(files), results, tuple(specs)


def _is_graph(steps: Sequence[Step]) -> bool:
    """Return True if any step names its inputs or broadcasts, so the steps are no plain chain."""
    return any(step.inputs or step.broadcast for step in steps)


def _locate(
    source: Input, input_format: str, lists: Mapping[Items, str]
) -> tuple[str, str, ResultParts | None]:
    """Return the path or glob of an input, its format, and the files to expect of a result."""
    origin = source.path
    if isinstance(origin, Items):
        return lists[origin], INTERMEDIATE_FORMAT, None
    if not isinstance(origin, Result):
        return str(origin), source.format or input_format, None
    path, parts = result_inputs.resolve(origin)
    return path, source.format or result_inputs.format_of(origin), parts


def _check_tables(mapper: Any, input_format: str) -> None:
    """Raise `JobError` if a mapper defines `map_table` but the format can't be read as tables."""
    if calling.maps_tables(mapper):
        formats.table_reader(formats.reading(input_format))


def _refuse_unknown(unknown: Iterable[str]) -> None:
    """Raise `JobError` if there are unknown arguments.

    Python would raise `TypeError`, but existing programs catch `JobError`.
    """
    if names := sorted(unknown):
        meant = options.suggestion(names[0], inspect.signature(Job).parameters.keys() - {"unknown"})
        of_step = sorted(Step.__dataclass_fields__)
        raise JobError(
            f"a job has no argument {', '.join(names)}; the arguments of a step are "
            f"{of_step}{meant}"
        )


def _steps(steps: Sequence[Step] | None, arguments: Mapping[str, Any]) -> tuple[Step, ...]:
    """Return the job's steps: either `steps`, or one step built from the job's own `arguments`."""
    one_step = {name: value for name, value in arguments.items() if value is not None}
    if steps is None:
        return (Step(**one_step),)
    if one_step:
        raise JobError(
            f"{', '.join(one_step)} can't be combined with `steps`: pass such arguments to one of "
            "the steps"
        )
    if not steps:
        raise JobError("`steps` is empty, but a job needs at least one step")
    if wrong := [step for step in steps if not isinstance(step, Step)]:
        raise JobError(f"`steps` has {wrong[0]!r}, which is not a Step: write Step(mapper=...)")
    return tuple(steps)


def _check_classes(steps: Sequence[Step], inputs: Sequence[Input], skip_bad_records: int) -> None:
    """Raise `JobError` if a mapper or reducer has the wrong methods or parameters.

    The object that a factory function returns can't be checked until a task calls the factory.
    """
    code_and_bases: list[tuple[Any, type[Mapper] | type[Reducer]]] = [
        *((step.mapper, Mapper) for step in steps),
        *((mapper, Mapper) for mapper in graph.mappers_of(steps, inputs)[1:]),
        *((step.reducer, Reducer) for step in steps),
    ]
    for code, base in code_and_bases:
        if isinstance(code, type):
            method_checks.check_class(code, base)
        elif code is not None:
            functions.factory(code, base)
            if not functions.required_parameters(code):
                # A function without parameters is a factory of mappers or reducers.
                method_checks.check_not_async(code)
    for step in steps:
        if is_partition_reducer(step.reducer):
            check_partition_reducer(step, skip_bad_records)
