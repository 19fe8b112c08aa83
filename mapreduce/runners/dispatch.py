"""Dispatch to the runners that treat plain paths as local files: all except "cluster"."""

import contextlib
from collections.abc import Callable, Mapping

from msgspec.structs import replace

from mapreduce.data.held_files import written_files
from mapreduce.data.inputs import url_variables
from mapreduce.data.locations import with_home
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.processes import inheritance
from mapreduce.engine.usercode.own_modules import beside
from mapreduce.engine.usercode.shipping import recursion
from mapreduce.engine.usercode.shipping.loading import Program
from mapreduce.errors import JobError
from mapreduce.features.rate_limits import sites
from mapreduce.features.remembering import places
from mapreduce.runners import display
from mapreduce.runners.local import pipes
from mapreduce.runners.result import OutputKind, Progress, RunResult


def run_with(
    runner: str | None,
    spec: JobSpec,
    code: bytes,
    progress: Progress | bool | None,
    *,
    processes: int | None = None,
    program: Program | None = None,
    limit: int | None = None,
    master: str | None = None,
    settings: Mapping[str, str] | None = None,
    output_kind: OutputKind = "named",
) -> RunResult:
    """Import the chosen runner, and run the job with the options that this runner takes.

    A `runner` of None means "local". But under `mapreduce cluster`, and without `processes`, the
    job runs on that command's cluster if it can.
    """
    if not spec.output:
        raise JobError("the output is an empty path: name a folder")
    inputs = tuple(replace(source, path=with_home(source.path)) for source in spec.inputs)
    spec = replace(spec, inputs=inputs, output=with_home(spec.output))
    if runner != "inline":
        spec = recursion.with_import_sites(spec)
    with (
        _sparing_cleanup(),
        _beside_program(spec, runner) as (spec, receive_logs),
        url_variables.using_env(spec.env),
        pipes.copied(spec, progress=progress is True) as spec,
        display.opened(progress, is_inline=runner == "inline") as shown,
    ):
        on_status = display.Display(lambda status: receive_logs(), shown)
        if not (runner or processes) and (rendezvous := inheritance.allocation()):
            from mapreduce.runners.cluster import allocation

            if allocation.can_run(spec):
                spec = places.for_local_paths(spec, has_other_machines=True)
                return allocation.run(rendezvous, spec, code, on_status)
        spec = places.for_local_paths(spec, has_other_machines=runner == "spark")
        spec = sites.with_program(spec, is_local=True)
        spec = replace(spec, code=replace(spec.code, written_files=written_files()))
        if runner == "inline":
            from mapreduce.runners.local import inline

            return inline.run(spec, code, program=program, limit=limit, progress=on_status)
        if runner == "spark":
            from mapreduce.runners.spark import runner as spark

            return spark.run(
                spec, code, output_kind, master=master, settings=settings, progress=on_status
            )
        from mapreduce.runners.local import runner as local

        return local.run(spec, code, processes=processes, progress=on_status, program=program)


def _sparing_cleanup() -> contextlib.AbstractContextManager[None]:
    """Return a context in which a repeated signal does not interrupt the job's cleanup.

    Under `mapreduce cluster` the same signal may arrive twice, whichever runner the job uses.
    """
    if not inheritance.allocation():
        return contextlib.nullcontext()
    from mapreduce.cluster.allocation import signals

    return signals.sparing_cleanup()


def _beside_program(
    spec: JobSpec, runner: str | None
) -> contextlib.AbstractContextManager[tuple[JobSpec, Callable[[], None]]]:
    """Return `beside.offered` if a program's tasks share its disk."""
    if spec.code.kind == "pickle" and runner != "spark":
        return beside.offered(spec, is_inline=runner == "inline")
    if spec.code.compared.modules:
        from mapreduce.engine.usercode.own_modules import edits  # few jobs need it

        edits.check(spec.code.compared.modules)
    return contextlib.nullcontext((spec, lambda: None))
