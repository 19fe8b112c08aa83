"""Runs a job with one of the runners that this program drives itself: all but "cluster"."""

from collections.abc import Mapping

from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.usercode.shipping.loading import Program
from mapreduce.runners import bars
from mapreduce.runners.local import pipes
from mapreduce.runners.result import Progress, RunResult


def run_with(
    runner: str,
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
    """Import the chosen runner, and run the job with the options that this runner takes."""
    with (
        pipes.copied(spec, progress=progress is True) as spec,
        bars.progress_callback(progress) as tell,
    ):
        if runner == "inline":
            from mapreduce.runners.local import inline

            return inline.run(spec, code, program=program, limit=limit, progress=tell)
        if runner == "spark":
            from mapreduce.runners.spark import runner as spark

            return spark.run(spec, code, master=master, settings=settings, progress=tell)
        from mapreduce.runners.local import runner as local

        return local.run(spec, code, processes=processes, progress=tell, program=program)
