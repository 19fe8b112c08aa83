"""Fails a run whose step writes more portions than the maximum number of tasks per step.

Each portion is a file, so the run fails as soon as the limit is passed, before writing more.
"""

from mapreduce.data.inputs.sources import SPLITS_LIMIT
from mapreduce.data.outputs import is_main
from mapreduce.engine.runs.run import Run
from mapreduce.engine.runs.subjob import Subjob


def refusal(run: Run, subjob: Subjob) -> str:
    """Return an error message if the subjob has written too many portions, otherwise ""."""
    per_task = run.spec.steps[subjob.step].portion_records
    if not per_task or subjob.parts_won <= SPLITS_LIMIT:
        return ""
    written = ([part for part in result.parts if is_main(part.name)] for result in subjob.results())
    finished = list(filter(None, written))
    if sum(map(len, finished)) <= SPLITS_LIMIT:
        return ""
    tasks = subjob.reducers or len(subjob.layout.splits)
    items = sum(part.records for parts in finished for part in parts) * tasks // len(finished)
    is_exact = len(finished) == tasks
    # Suggest a `per_task` that fits. Allow for each task's partly filled last portion, and
    # double the item count if it is only an estimate.
    enough = -(-items * (1 if is_exact else 2) // max(1, SPLITS_LIMIT - tasks))
    return (
        f"per_task={per_task} would divide {'' if is_exact else 'about '}{items:,} items into "
        f"more than {SPLITS_LIMIT:,} tasks, which is the limit for a step: choose "
        f"per_task={enough} or more"
    )
