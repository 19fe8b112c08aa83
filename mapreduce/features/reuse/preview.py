"""A dry run: what a run would reuse, and why the rest would run. It changes nothing.

A dry run can't count a step's tasks if an earlier step must run again first, or if the step must
first sample its keys for `total_order`.
"""

from mapreduce.durations import duration
from mapreduce.engine.runs import effects
from mapreduce.engine.runs.procedures import Steps
from mapreduce.engine.runs.run import Run
from mapreduce.engine.runs.subjob import Subjob
from mapreduce.features.reuse import report
from mapreduce.features.reuse.lookup import Lookup, prepared
from mapreduce.features.reuse.requests import Resources, UseCache


def preview(run: Run) -> Steps[list[str]]:
    """Return one line per step that says what a run would reuse."""
    lookup = yield from prepared(will_restore=True)
    return (yield from UseCache(lambda using: _lines(using, lookup)))


def _lines(using: Resources, lookup: Lookup) -> list[str]:
    run = using.run
    whole = lookup.whole(None)
    lines = []
    for step, spec in enumerate(run.spec.steps):
        subjob = run.of_step(step)
        if found := whole.get(subjob):
            results = *found.maps, *found.reduces
            saved = duration(sum(result.busy_seconds for result in results))
            text = f"no task would run: {len(results):,} are reused, which saves {saved} of work"
        else:
            text = _partly(using, lookup, subjob)
        lines.append(f"{spec.label(step)}: {text}")
    return lines


def _partly(using: Resources, lookup: Lookup, subjob: Subjob) -> str:
    why = lookup.why_it_runs(subjob)
    if using.run.spec.reuse_check:
        why = f"a sample is checked; besides that, {why}"
    if subjob.needs:  # Its splits depend on earlier subjobs' output, which a dry run lacks.
        return f"some or all tasks would run: {why}"
    found = lookup.tasks(subjob, effects.plan_splits(using.store, using.run, subjob), None, 0)
    counts = []
    for kind in ("map", "reduce"):
        if own := [task for task in found.fingerprints if task.kind == kind]:
            left = sum(task not in found.results for task in own)
            counts.append(f"{left:,} of {report.tasks(len(own), kind)}")
    is_all = len(found.results) == len(found.fingerprints)
    return f"{' and '.join(counts)} would run" + ("" if is_all else f": {why}")
