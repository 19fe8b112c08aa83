"""Chooses the modules that a template process imports for a job before it forks."""

from mapreduce.data.inputs import Files
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.usercode import preloading

# The engine imports these modules lazily, but nearly every job needs them.
_FOR_ALL = frozenset(
    {
        "mapreduce.engine.shuffle.pairs.byte_buffer",
        "mapreduce.engine.shuffle.pairs.byte_groups",
    }
)
_FOR_PROGRAMS = frozenset(
    {
        "cloudpickle",
        "mapreduce.data.formats.by_ending",
        "mapreduce.data.inputs.numbers",
        "mapreduce.dataset.plan.chains",
        "mapreduce.dataset.shuffles.joins",
        "mapreduce.engine.tasks.csv_numbers",
        "mapreduce.executor.warm.resting",
    }
)
_FOR_LOCAL_RUNS = _FOR_ALL | {"mapreduce.data.outputs.folder", "mapreduce.runners.local.packstore"}
_FOR_WORKERS = (_FOR_ALL | _FOR_PROGRAMS) | {
    "dynamo.net.client.client",
    "mapreduce.data.inputs.store",
    "mapreduce.data.outputs.store",
}


def of_engine(files: Files, spec: JobSpec | None) -> frozenset[str]:
    """Return the engine modules to preload. `spec` is None if the job is not known yet."""
    modules = _FOR_WORKERS if files == "store" else _FOR_LOCAL_RUNS
    if spec and spec.code.kind == "pickle":
        modules |= _FOR_PROGRAMS
    if spec and spec.code.compared.checksums:
        modules |= {"mapreduce.features.own_modules.comparison"}
    if spec and spec.reuses:
        modules |= {"mapreduce.features.reuse.code.task"}
    return modules


def of_libraries(spec: JobSpec | None) -> frozenset[str]:
    """Return the third-party modules to preload for a job.

    Nothing is preloaded for a job that may bring its own version of a library, or a module
    that configures one. The names come from a user, so only known harmless modules are
    accepted.
    """
    if spec is None or spec.code.kind != "pickle" or spec.requirements or spec.modules:
        return frozenset()
    return frozenset(filter(preloading.is_allowed, spec.code.libraries))
