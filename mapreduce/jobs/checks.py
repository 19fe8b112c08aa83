"""Checks a job specification. All runners do this before they read or change anything."""

from mapreduce.data import formats, outputs
from mapreduce.errors import JobError
from mapreduce.jobs import store_keys
from mapreduce.jobs.plan import Plan
from mapreduce.jobs.specs import JobSpec

REDUCERS_LIMIT = 10_000
STEPS_LIMIT = 1_000


def check(spec: JobSpec) -> None:
    """Raise `JobError` for invalid numbers, names and formats.

    >>> check(JobSpec(name="wc", inputs=(), output="/out", max_attempts=0))
    Traceback (most recent call last):
        ...
    mapreduce.errors.JobError: max_attempts must be from 1 to 100, not 0
    """
    store_keys.check_job_name(spec.name)
    _check_numbers(spec)
    for each in spec.inputs:
        formats.reading(each.format)
    reads = (read for step in spec.steps for read in step.reads or ())
    for mapper in (*(each.mapper for each in spec.inputs), *(read.mapper for read in reads)):
        if mapper < 0:
            raise JobError(f"mappers of inputs are numbered from 1, not {mapper}")
    Plan(spec).check()
    _check_outputs(spec)


def _check_numbers(spec: JobSpec) -> None:
    for name, number, least, most in (
        ("the number of steps", len(spec.steps), 1, STEPS_LIMIT),
        *(("reducers", step.reducers, 0, REDUCERS_LIMIT) for step in spec.steps),
        ("max_attempts", spec.max_attempts, 1, 100),
        ("split_bytes", spec.split_bytes, 1, 1 << 40),
        ("least_split_bytes", spec.least_split_bytes, 0, spec.split_bytes),
        ("memory_bytes", spec.memory_bytes, 1 << 20, 1 << 40),
        ("time_limit_s", spec.time_limit_s, 0, 10**9),
        ("memory_limit_bytes", spec.memory_limit_bytes, 0, 1 << 50),
        ("skip_bad_records", spec.skip_bad_records, 0, 10**9),
        ("priority", spec.priority, 0.001, 1000),
        ("max_running", spec.max_running, 0, 10**9),
        ("slow_start", spec.slow_start, 0, 1),
    ):
        if not least <= number <= most:
            raise JobError(f"{name} must be from {least} to {most:,}, not {number}")
    if 0 < spec.memory_limit_bytes < spec.memory_bytes:
        raise JobError(
            f"memory_limit_bytes is {spec.memory_limit_bytes:,}, but a task buffers "
            f"{spec.memory_bytes:,} before it spills (memory_bytes): the limit must be larger"
        )


def _check_outputs(spec: JobSpec) -> None:
    written = formats.writing(spec.output_format)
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
