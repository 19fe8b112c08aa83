"""What a template imports for a job, besides the program of a child."""

from mapreduce.data.inputs import Files
from mapreduce.jobs.specs import JobSpec
from mapreduce.usercode import preloading

# The engine imports these when a task needs them, and nearly every job has such a task.
_FOR_ALL = frozenset(
    {
        "mapreduce.data.shuffle.pairs.byte_buffer",
        "mapreduce.data.shuffle.pairs.byte_groups",
    }
)
_FOR_PROGRAMS = frozenset(
    {
        "cloudpickle",
        "mapreduce.data.formats.by_ending",
        "mapreduce.data.inputs.numbers",
        "mapreduce.dataset.chains",
        "mapreduce.dataset.joins",
        "mapreduce.executor.warm.resting",
    }
)
_FOR_LOCAL_RUNS = _FOR_ALL | {"mapreduce.data.outputs.folder", "mapreduce.runners.local.packstore"}
_FOR_WORKERS = _FOR_ALL | _FOR_PROGRAMS | {"dynamo.net.client.client"}


def for_job(files: Files, spec: JobSpec | None) -> frozenset[str]:
    """`files` is as for `Executor`; `spec` is None if the job is not known yet."""
    engine = _FOR_WORKERS if files == "store" else _FOR_LOCAL_RUNS
    if spec is None:
        return engine
    if spec.reuses:
        engine |= {"mapreduce.reuse.code.task"}
    if spec.code.compared.checksums:
        engine |= {"mapreduce.own_modules.comparison"}
    if spec.code.kind != "pickle":
        return engine
    # These jobs may bring their own version of a library, or a module that configures it.
    libraries = () if spec.requirements or spec.modules else spec.code.libraries
    return engine.union(_FOR_PROGRAMS, filter(preloading.is_allowed, libraries))
