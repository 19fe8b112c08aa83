"""Builds the job of an action on a dataset."""

import importlib.util
import inspect
from collections.abc import Callable, Iterable, Mapping
from contextlib import AbstractContextManager
from typing import Any

from dynamo.store import Store
from mapreduce.api import JOB_INPUTS, Step
from mapreduce.data.formats import FILES, by_ending
from mapreduce.data.inputs import url_variables
from mapreduce.data.locations import KEYS
from mapreduce.dataset.base import records
from mapreduce.dataset.base.arguments import check_choice
from mapreduce.dataset.base.operations import Operation
from mapreduce.dataset.csv_types.planning import inference
from mapreduce.dataset.plan import chains, compiler, filtered_joins, layout, pruning, sizes, sources
from mapreduce.dataset.plan.nodes import Node, Source, in_order
from mapreduce.dataset.running import results
from mapreduce.dataset.verbs import writers
from mapreduce.engine.plan.options import suggestion
from mapreduce.engine.usercode.current import REJECTED
from mapreduce.errors import JobError
from mapreduce.features.environments import variables
from mapreduce.job import Job
from mapreduce.runners.result import import_pandas

Options = Mapping[str, Any]
"""Keyword arguments for `Job` and for `Job.run`, together."""
Rewrite = Callable[[list[Step]], list[Step]]
"""A function that transforms the compiled steps before they run."""

WITH_TABLES = "\0pickle with tables"
"""A pseudo output format for temporary results: pickle, with Arrow tables kept as tables."""
FOR_ARROW = "\0pickle for Arrow"
"""Like `WITH_TABLES`, for a result whose rows become an Arrow table."""

_OF_RUN = ("runner", "processes", "cluster", "progress")
_OF_WRITE = ("file_size", "rejects", "overwrite", "append")
_OF_REUSE = ("reuse", "reuse_despite_changes", "reuse_check")
_OF_STEP = Step.__dataclass_fields__.keys() - {"inputs"}
_OF_JOB = (
    inspect.signature(Job).parameters.keys() - _OF_STEP - {"steps", "output_format", "unknown"}
)


def job_of(
    last: Node,
    output: str,
    output_format: str | None,
    small_sides: sizes.SmallSides,
    options: Options,
    rewrite: Rewrite = list,
    *,
    makes_files: bool = True,
) -> results.PipelineJob:
    """Build the job that writes the items of `last`. For `makes_files` see `compiler.steps_of`."""
    options = {"name": "pipeline", "input_format": "auto", **options}
    untyped_options = None if inference.OPTION in options else dict(options)
    files = layout.taken_from(options, output)
    check_choice("times", times := options.pop("times", "exact"), ("exact", "pandas"))
    if times == "pandas":
        import_pandas()
    job_has_scan = bool(options.pop("_scan", ""))  # from the command that runs a job file
    key_sides = options.pop(filtered_joins.OPTION, ())
    inferred = inference.decode(last, options["input_format"], options.pop(inference.OPTION, ""))
    if options.pop("rejects", False):
        options["outputs"] = {**(options.get("outputs") or {}), REJECTED: "jsonlines:keys=no"}
    if wrong := sorted(options.keys() - _OF_JOB):
        raise _no_option(wrong[0])
    partition_by = _names_in(options.get("partition_by") or ())
    if partition_by:
        options["partition_by"] = partition_by
    is_partitioned = bool(partition_by)
    if output_format is None:
        output_format = "text" if output.startswith(KEYS) else by_ending.format_for(output)
        if is_partitioned and output_format == "text":
            output_format = "parquet"
    if output_format == FILES and files != layout.FileLayout():
        raise JobError(
            'the format "files" writes a file for each item: leave out `files=N` and `file_size`'
        )
    if output_format in (WITH_TABLES, FOR_ARROW):
        # Workers must not write tables if this program lacks pyarrow to read them.
        pack = records.PackTables if importlib.util.find_spec("pyarrow") else records.Pack
        writer: Operation = pack(is_result=output_format == WITH_TABLES, is_temporary=True)
        written = "pickle"
    else:
        writer, written = writers.writer_for(output_format, output, is_partitioned)

    delimiter = writers.delimiter_of(written)
    guarded, to_write, lineage, types = last, last, None, inferred
    if delimiter or inference.has_fields(last, inferred):
        from mapreduce.dataset.csv_types.planning import copied_text, type_guards  # slow to import

        checked = type_guards.guarded(last, inferred, partition_by)
        guarded, lineage, types = checked.last, checked.lineage, dict(checked.types)
        to_write = copied_text.converting_late(checked) if delimiter else guarded
        if delimiter:
            to_write = type_guards.with_copy_check(to_write, lineage, delimiter)

    def steps_to(node: Node, end: Operation, makes_files: bool) -> list[Step]:
        name = options["input_format"]
        takes_paths = end is writer and written == FILES
        steps = compiler.steps_of(
            node,
            end,
            name,
            small_sides,
            times,
            inferred_types=types,
            makes_files=makes_files,
            takes_paths=takes_paths,
            job_has_scan=job_has_scan,
            skips_records=bool(options.get("skip_bad_records")),
            key_sides=key_sides,
        )
        if lineage and delimiter and not isinstance(end, records.Pack):
            copied_text.keep(steps, last, lineage, inferred.values(), delimiter, partition_by)
        # Don't prune columns with reuse: editing a late operation would invalidate earlier tasks.
        if not any(map(options.get, _OF_REUSE)):
            pruning.prune(steps)
        pruning.blank_after_sql(steps)
        chains.mark_chains_before_splits(steps)
        return rewrite(steps)

    def for_objects() -> list[Step]:
        return steps_to(guarded, records.Pack(is_result=True), makes_files=False)

    steps = steps_to(*files.applied(to_write, writer, written), makes_files)
    has_objects = isinstance(writer, records.Pack)
    job = results.PipelineJob(
        None if has_objects else for_objects, steps=steps, output_format=written, **options
    )
    job.earlier_rejects = earlier_rejects(last)
    persisted = [node for node in in_order(last) if isinstance(node, Source)]
    job.sources = persisted
    job.earlier_depth = max(node.earlier_depth for node in persisted)
    job.earlier_loss = next(filter(None, (node.earlier_loss for node in persisted)), "")
    job.earlier_key_inputs = _earlier_key_inputs(last)
    job.lineage = lineage
    if inferred and untyped_options is not None:

        def with_types(encoded: str) -> results.PipelineJob:
            typed_options = {**untyped_options, inference.OPTION: encoded}
            arguments = output, output_format, small_sides, typed_options, rewrite
            return job_of(last, *arguments, makes_files=makes_files)

        job.untyped = results.Untyped(last, options["input_format"], with_types)
    return job


def _no_option(name: str) -> JobError:
    meant = suggestion(name, {*_OF_JOB, *_OF_RUN, *_OF_WRITE, "format", "times"} - {name})
    if name in _OF_STEP:
        remedy = "reducers, cpus and the like belong to an operation"
    elif name == "format":
        remedy = "it belongs to read and write"
    else:
        remedy = "help(Dataset.collect) and help(Dataset.write) list the options"
    return JobError(f"an action has no option {name}{meant}: {remedy}")


def _names_in(partition_by: str | Iterable[str]) -> list[str]:
    return partition_by.split(",") if isinstance(partition_by, str) else list(partition_by)


def earlier_rejects(last: Node) -> tuple[Mapping[str, int], ...]:
    """Return the rejects of each `persist` before `last`, once even if several paths lead to it."""
    persisted = (node for node in in_order(last) if isinstance(node, Source))
    by_job = {id(rejects): rejects for node in persisted for rejects in node.earlier_rejects}
    return tuple(by_job.values())


def _earlier_key_inputs(last: Node) -> tuple[str, ...]:
    persisted = (node for node in in_order(last) if isinstance(node, Source))
    return tuple(dict.fromkeys(path for node in persisted for path in node.earlier_key_inputs))


def check_has_inputs(last: Node) -> None:
    if any(JOB_INPUTS in node.origins for node in in_order(last) if isinstance(node, Source)):
        raise JobError(
            "Dataset.read() without a path is for job files, whose inputs are on the command "
            "line: give it a path here"
        )


def prepared(
    last: Node, options: Options, output: str, output_format: str | None, rewrite: Rewrite = list
) -> tuple[results.PipelineJob, dict[str, Any]]:
    """Return a dataset's job, and the keyword arguments for its `run`."""
    for name, value in options.items() if not output else ():
        if name in _OF_WRITE or (name == "files" and layout.is_count(value)):
            raise JobError(
                f"{name}={value!r} is an option of `write`, and this action writes no files: "
                "remove the option"
            )
    how = run_options(last, options)
    options = with_inferred_types(last, options, how)
    of_job = {name: value for name, value in options.items() if name not in _OF_RUN}
    has_choice = any(join.broadcast is None for join in sizes.joins_of(last))
    store = store_of(how) if has_choice else None
    with url_variables_of(options):
        small_sides = sizes.by_files(last, store)
        of_job |= filtered_joins.as_options(last, small_sides, options, store)
    makes_files = bool(output) and not output.startswith(KEYS)
    job = job_of(last, output, output_format, small_sides, of_job, rewrite, makes_files=makes_files)
    job.needs_folder = bool(output)
    return job, how


def with_inferred_types(last: Node, options: Options, how: dict[str, Any]) -> Options:
    """Add the inferred CSV types to an action's options, unless they are there already.

    `how` is the result of `run_options`. A pipeline that reads a pipe receives its types later,
    when its job has copied the pipe.
    """
    if inference.OPTION in options or inference.reads_pipes(last):
        return options
    input_format = options.get("input_format", "auto")
    with url_variables_of(options):
        types = inference.infer(last, lambda: store_of(how), input_format)
    return {**options, inference.OPTION: types}


def url_variables_of(options: Options) -> AbstractContextManager[None]:
    """Return a context in which the URLs of inputs may use the variables of an action's `env`."""
    return url_variables.using_env(variables.resolved(options.get("env", ())))


def run_options(last: Node, options: Options) -> dict[str, Any]:
    """Return the arguments for `Job.run`, defaulting to the runner of any persisted input."""
    how: dict[str, Any] = {}
    for node in in_order(last):
        if isinstance(node, Source):
            how |= node.runs_with
    explicit = {name: options[name] for name in _OF_RUN if options.get(name) is not None}
    if "cluster" in explicit:
        explicit.setdefault("runner", "cluster")
    if how and (how.get("runner") == "cluster") != ((how | explicit).get("runner") == "cluster"):
        raise JobError(
            f"the dataset was persisted by the runner {how['runner'] or 'local'}, so the "
            f"runner {explicit['runner']} can't read it: pass the same `runner` to `persist`"
        )
    return how | explicit


def store_of(how: dict[str, Any]) -> Store | None:
    """Return the cluster's store if the job runs on a cluster, and otherwise None.

    The `Cluster` replaces its path in `how`, because each lookup sends a test request.
    """
    if how.get("runner") != "cluster":
        return None
    from mapreduce.runners.cluster.client import cluster_of  # lazy: imports gevent and zerorpc

    cluster = how["cluster"] = cluster_of(how.get("cluster"))
    return cluster.store


def explained(last: Node, options: Options) -> str:
    """Describe the steps that an action would run. This may list the input files."""
    from mapreduce.dataset.plan import explanation  # few programs need it

    job, how = prepared(last, options, "", WITH_TABLES)
    with url_variables_of(options):
        return explanation.explain(job, lambda src: sources.has_tables(src, lambda: store_of(how)))
