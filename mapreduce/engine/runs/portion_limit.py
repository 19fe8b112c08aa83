"""Refuses a step that writes more portions than the next step may have tasks.

Each portion is a file, so the run ends as soon as its finished tasks have too many.
"""

from mapreduce.data.inputs.sources import SPLITS_LIMIT
from mapreduce.data.outputs import is_main
from mapreduce.engine.runs.run import Run
from mapreduce.engine.runs.subjob import Subjob


def refusal(run: Run, subjob: Subjob) -> str:
    """Why the run has to fail; "" if the finished tasks of the subjob are within the limit."""
    per_task = run.spec.steps[subjob.step].portion_records
    if not per_task or subjob.parts_won <= SPLITS_LIMIT:
        return ""
    written = ([part for part in one.parts if is_main(part.name)] for one in subjob.results())
    finished = list(filter(None, written))
    if sum(map(len, finished)) <= SPLITS_LIMIT:
        return ""
    tasks = subjob.reducers or len(subjob.layout.splits)
    items = sum(part.records for parts in finished for part in parts) * tasks // len(finished)
    is_exact = len(finished) == tasks
    # Each task leaves a shorter last portion, and an estimate needs a margin.
    enough = -(-items * (1 if is_exact else 2) // max(1, SPLITS_LIMIT - tasks))
    return (
        f"per_task={per_task} would give {'' if is_exact else 'about '}{items:,} items more than "
        f"{SPLITS_LIMIT:,} tasks, which is the most for a step: choose per_task={enough} or more"
    )
