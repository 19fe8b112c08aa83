"""Runs a job with one of the runners for which plain paths are local: all but "cluster"."""

from collections.abc import Mapping

from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.processes import inheritance
from mapreduce.engine.usercode.shipping.loading import Program
from mapreduce.runners import display
from mapreduce.runners.local import pipes
from mapreduce.runners.result import Progress, RunResult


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
) -> RunResult:
    """Import the chosen runner, and run the job with the options that this runner takes. None is
    "local", or without `processes` the cluster of `mapreduce cluster`, if there is one."""
    with (
        pipes.copied(spec, progress=progress is True) as spec,
        display.opened(progress, is_inline=runner == "inline") as tell,
    ):
        if not (runner or processes) and (meeting := inheritance.allocation()):
            from mapreduce.runners.cluster import allocation

            if allocation.can_run(spec):
                return allocation.run(meeting, spec, code, tell)
        if runner == "inline":
            from mapreduce.runners.local import inline

            return inline.run(spec, code, program=program, limit=limit, progress=tell)
        if runner == "spark":
            from mapreduce.runners.spark import runner as spark

            return spark.run(spec, code, master=master, settings=settings, progress=tell)
        from mapreduce.runners.local import runner as local

        return local.run(spec, code, processes=processes, progress=tell, program=program)
