"""Runs the job that computes all items of a dataset."""

from pathlib import Path

from mapreduce.data.locations import KEYS, SCANS
from mapreduce.dataset.plan.nodes import Node, Source, after_table_functions, in_order, split_salts
from mapreduce.dataset.running import actions, earlier_actions, taking
from mapreduce.engine.plan.notes import LOSS
from mapreduce.engine.plan.reject_limit import rejects_in
from mapreduce.errors import JobError
from mapreduce.runners.local import pipes
from mapreduce.runners.result import RunResult, explain_reruns, report


@pipes.sharing_copies()
def compute(
    last: Node,
    options: actions.Options,
    output: str | None = None,
    output_format: str | None = "pickle",
) -> RunResult:
    """Run a dataset's job. Without an `output`, the result holds the items as Python objects."""
    job, how = actions.prepared(last, options, output or "", output_format)
    actions.check_has_inputs(last)
    if output and output.startswith(KEYS) and how.get("runner") != "cluster":
        raise JobError(f'the output {output!r} names keys of the store: give runner="cluster"')
    taking.check_columns(last, options)
    with earlier_actions.compared(last, job, how):
        result = job.run(output=output, **how)
    explain_reruns(result, how.get("progress"))
    return result


@pipes.sharing_copies()
def persisted(last: Node, options: actions.Options) -> Source:
    """Run the job, and return the source that reads its items."""
    job, how = actions.prepared(last, options, "", actions.WITH_TABLES)
    actions.check_has_inputs(last)
    taking.check_columns(last, options)
    job.needs_folder = True
    job._temporary_output = "persisted"
    with (
        earlier_actions.compared(last, job, how, persists=True),
        job.with_types((), None, how) as job,
    ):
        result = job.run(**how)
    explain_reruns(result, how.get("progress"))
    report(result)
    modules: tuple[str, ...] = ()
    # Modules need recording only if they are shipped by value. Otherwise later tasks can
    # import all of them except `__main__`.
    if how.get("runner") in ("cluster", "spark") or job.modules_by_value:
        modules = job.own_modules()
    rejects = rejects_in(result.counters)
    return Source(
        parents=(),
        origins=(result,),
        # Unlike `how`, these options contain no connections, which a later action must check.
        runs_with={"runner": None, **actions.run_options(last, options)},
        modules=modules,
        earlier_depth=last.depth,
        earlier_rejects=(*job.earlier_rejects, rejects) if rejects else job.earlier_rejects,
        earlier_loss=next((note.text for note in result.notes if note.topic == LOSS), ""),
        earlier_key_inputs=(*job.earlier_key_inputs, *_key_inputs(last)),
        earlier_split_salts=split_salts(last),
        has_earlier_table_function=last in after_table_functions(last),
        earlier_lineage=job.lineage if job.lineage and not job.lineage.is_empty else None,
    )


def _key_inputs(last: Node) -> list[str]:
    origins = (path for node in in_order(last) if isinstance(node, Source) for path in node.origins)
    paths = (str(origin) for origin in origins if isinstance(origin, str | Path))
    return [path for path in paths if path.startswith((KEYS, *SCANS))]
