"""Checks a job specification. All runners do this before they read or change anything."""

from collections.abc import Collection, Iterator, Mapping

from mapreduce.data import formats, outputs
from mapreduce.data.inputs.split_sizes import MAX_SPLIT_BYTES
from mapreduce.data.locations import KEYS, SCANS, is_url, paths_in_store, source_for
from mapreduce.data.outputs import partitions
from mapreduce.engine.plan import options, store_keys
from mapreduce.engine.plan.plan import ExecutionPlan
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.scheduling.resources import Capacity, describe_capacities
from mapreduce.engine.usercode.current import REJECTED
from mapreduce.errors import JobError
from mapreduce.features.diagnostics import profiles
from mapreduce.features.environments import variables

STEPS_LIMIT = 1_000
_ONLY_FOR_FILES = (
    "output_format",
    "outputs",
    "merged",
    "partition_by",
    "overwrite_partitions",
    "append",
)


def check_spec(spec: JobSpec) -> None:
    """Raise `JobError` for invalid numbers, names and formats.

    >>> check_spec(JobSpec(name="wc", inputs=(), output="/out", max_attempts=0))
    Traceback (most recent call last):
        ...
    mapreduce.errors.JobError: max_attempts must be from 1 to 100, not 0
    """
    store_keys.check_job_name(spec.name)
    _check_numbers(spec)
    variables.check(spec.env)
    for each in spec.inputs:
        formats.reading(each.format)
    reads = (read for step in spec.steps for read in step.reads or ())
    for mapper in (*(each.mapper for each in spec.inputs), *(read.mapper for read in reads)):
        if mapper < 0:
            raise JobError(f"mappers of inputs are numbered from 1, not {mapper}")
    if spec.profile:
        profiles.check(spec.code.kind)
    ExecutionPlan(spec).check()
    _check_outputs(spec)


def check_scans(spec: JobSpec) -> None:
    """Raise `JobError` if a cluster job combines a `scan:` input with `skip_bad_records`."""
    for each in spec.inputs:
        if spec.skip_bad_records and source_for("store", each) == "scan":
            raise JobError(
                f"skip_bad_records finds records by their position, which changes in {each.path}: "
                "leave it out, and catch the error in the mapper"
            )


def check_key_overlap(spec: JobSpec) -> None:
    """Raise `JobError` if a `keys:` output can share keys with an input."""
    if path := overlapping_key_input(spec):
        raise JobError(
            f"the input {path} overlaps the output {spec.output}, so the job could overwrite "
            "newer values and drop their time to live: use prefixes that don't overlap, or "
            "change the keys as in docs/guides/applications.md#change-keys-in-place"
        )


def overlapping_key_input(spec: JobSpec) -> str | None:
    """Return an input that can share keys with a `keys:` output, also one before `persist`."""
    if not spec.output.startswith(KEYS):
        return None
    written = spec.output.removeprefix(KEYS)
    paths = [each.path for each in spec.inputs if each.path.startswith((KEYS, *SCANS))]
    for path in (*paths, *spec.earlier_key_inputs):
        read = path.partition(":")[2]
        if read.startswith(written) or written.startswith(read):
            return path
    return None


def check_requests(spec: JobSpec, capacities: Mapping[str, Capacity], remedy: str) -> None:
    """Raise `JobError` if the tasks of a step need more than any of the workers has.

    >>> from mapreduce.engine.plan.specs import StepSpec
    >>> job = JobSpec(name="wc", inputs=(), output="/out", steps=(StepSpec(cpus=8),))
    >>> check_requests(job, {"w1": Capacity(cpus=2)}, "wait")
    Traceback (most recent call last):
        ...
    mapreduce.errors.JobError: each task of step 1 asks for 8 CPUs, but w1 has 2 CPUs, no GPU: ask for less, or wait
    """  # noqa: E501
    for index, step in enumerate(spec.steps):
        if not any(worker.meets(step.request, worker.cpus or 1) for worker in capacities.values()):
            raise JobError(
                f"each task of {step.label(index)} asks for {step.request}, but "
                f"{describe_capacities(capacities)}: ask for less, or {remedy}"
            )


def request_warnings(spec: JobSpec, capacities: Mapping[str, Capacity]) -> Iterator[str]:
    """Yield a warning for each step whose tasks need more than Slurm gave to some workers."""
    for index, step in enumerate(spec.steps):
        small = {
            name: capacity
            for name, capacity in capacities.items()
            if capacity.is_stretched_by(step.request)
        }
        if small:
            yield (
                f"each task of {step.label(index)} asks for {step.request}, but from Slurm "
                f"{describe_capacities(small)}; such a task runs alone there: ask Slurm for more"
            )


def can_load(spec: JobSpec, pythons: Collection[str]) -> bool:
    """Return whether any of the given Python versions might be able to load the job's code.

    Pickled code needs the minor version that pickled it. `pythons` contains versions such
    as "3.11.7", or "" for an unknown version, which is assumed to work.
    """
    if spec.code.kind != "pickle" or not spec.python or not pythons:
        return True
    return any(not python or python.startswith(f"{spec.python}.") for python in pythons)


def check_python(spec: JobSpec, pythons: Collection[str]) -> None:
    """Raise `JobError` if the workers, which run the versions `pythons`, can't load the code."""
    if not can_load(spec, pythons):
        theirs = " or ".join(sorted({python.rpartition(".")[0] for python in pythons}))
        raise JobError(
            f"the code of job {spec.name!r} was pickled by Python {spec.python}, which workers "
            f"with Python {theirs} can't load: run the program with Python {theirs}, start workers "
            f"with Python {spec.python}, or send the job as a source file (`mapreduce submit`)"
        )


def _check_numbers(spec: JobSpec) -> None:
    options.check_range("the number of steps", len(spec.steps), 1, STEPS_LIMIT)
    for step in spec.steps:
        options.check(options.StepOptions, step)
    options.check(options.JobOptions, spec)
    options.check(options.LineOptions, spec.code.lines)
    max_bytes = spec.split_bytes or MAX_SPLIT_BYTES
    options.check_range("least_split_bytes", spec.least_split_bytes, 0, max_bytes)
    if 0 < spec.memory_limit_bytes < spec.memory_bytes:
        raise JobError(
            f"memory_limit_bytes is {spec.memory_limit_bytes:,}, but a task buffers "
            f"{spec.memory_bytes:,} before it spills (memory_bytes): the limit must be larger"
        )


def _check_keys(spec: JobSpec) -> None:
    if REJECTED in spec.outputs:
        raise JobError(
            f"rejects=True (the named output {REJECTED}) is for files, but the output is "
            f"{spec.output}: leave it out, and rejected items are only counted"
        )
    defaults = options.JobOptions()
    for name in _ONLY_FOR_FILES:
        if getattr(spec, name) != getattr(defaults, name):
            raise JobError(f"{name} is for files, but the output is {spec.output}: leave it out")
    if spec.overwrite and spec.output[-1].isalnum():
        raise JobError(
            f"overwrite would delete all other keys that begin like {spec.output}, such as "
            f"{spec.output.removeprefix(KEYS)}s:1: end the prefix with a separator, as in "
            f"{spec.output}:"
        )
    check_key_overlap(spec)


def _check_update(spec: JobSpec) -> None:
    if spec.overwrite + spec.overwrite_partitions + spec.append > 1:
        raise JobError(
            '`overwrite=True`, `overwrite="partitions"` and `append` can\'t be combined: give '
            "only one of these options"
        )
    if spec.overwrite_partitions and not spec.partition_by:
        raise JobError("to overwrite partitions, name their columns with partition_by")
    if spec.merged:
        raise JobError(
            "`append` and `overwrite_partitions` need separate files: leave out `merged`"
        )


def _check_files(spec: JobSpec) -> None:
    if formats.FILES in spec.outputs.values():
        raise JobError(
            "the format `files` works only for the main output: choose another format for named "
            "outputs"
        )
    if spec.updates_table:
        raise JobError(
            "an output in the format `files` can only be replaced as a whole, so you can't append "
            "to it or overwrite partitions: to convert only new files, use `overwrite` and `reuse`"
        )
    if spec.partition_by or spec.outputs.keys() - {REJECTED}:
        raise JobError(
            "the format `files` supports neither `partition_by` nor named outputs: put folders "
            "into the file names, as in 'may/a.png'"
        )
    if is_url(spec.output) and not spec.output.startswith("file://"):
        raise JobError(
            f"the format `files` can't be written to a URL such as {spec.output}: write to a "
            "local folder or to the cluster's store, and copy the files from there"
        )


def _check_outputs(spec: JobSpec) -> None:
    written = formats.writing(spec.output_format)
    if spec.output.startswith(KEYS):
        _check_keys(spec)
    if formats.FILES in (spec.output_format, *spec.outputs.values()):
        _check_files(spec)
    if spec.updates_table:
        _check_update(spec)
    if spec.changes_output and is_url(spec.output) and (paths := paths_in_store(spec.output)):
        # This URL points into a cluster's store. Replacing the output through the file system
        # interface would need space for both versions, and would spoil the deleted files.
        change = "append can't add to" if spec.append else "overwrite can't replace"
        raise JobError(
            f"{change} {spec.output}: run the job on that cluster with the output "
            f"{paths[0]}, or delete the old output first"
        )
    if spec.partition_by:
        if spec.merged:
            raise JobError(
                "`merged` writes one file, but `partition_by` needs a file for each partition: "
                "leave one out"
            )
        partitions.check(spec.partition_by, spec.output_format)
    if spec.merged and not written.mergeable:
        raise JobError(
            f"files of the format {spec.output_format!r} can't be concatenated: "
            "leave out merged, or choose another format"
        )
    reads_parquet = all(each.format.startswith("parquet") for each in spec.inputs[:1])
    if getattr(written, "takes_input_types", False) and (len(spec.steps) > 1 or not reads_parquet):
        raise JobError(
            "types=input needs a job of one step whose first input has the format parquet: name "
            "the types instead, as in types=string,double"
        )
    for name, output_format in spec.outputs.items():
        if getattr(formats.writing(output_format), "takes_input_types", False):
            raise JobError(f"types=input is for the main output: name the types of {name!r}")
        outputs.check_output_name(name)
