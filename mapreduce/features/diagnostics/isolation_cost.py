"""Tells the user which globals make the isolation of tasks slow."""

from collections import Counter
from collections.abc import Iterator, Sequence

from mapreduce.engine.plan.notes import Note
from mapreduce.features.outcomes import FullResult

MIN_S = 1.0
MIN_SHARE = 0.1
"""Isolation is reported if it takes `MIN_S` in total, and this fraction of the tasks' time."""


def notes(results: Sequence[FullResult]) -> Iterator[Note]:
    """Yield a note if isolating a step's tasks from each other took much of their time.

    >>> from mapreduce.engine.plan.specs import IsolationCost
    >>> cost = IsolationCost(1.5, ("PRICES",))
    >>> print(*notes(40 * [FullResult(seconds=0.5, isolation=cost)]))
    slow: checking PRICES for changes took 60.0 s, 75% of the time of 40 tasks. Create it in a \
function with @mapreduce.per_process, which tasks share without checks.
    """
    costs = [result.isolation for result in results if result.isolation]
    seconds = sum(cost.seconds for cost in costs)
    total_s = seconds + sum(result.seconds for result in results)
    if seconds < max(MIN_S, MIN_SHARE * total_s):
        return
    causes: Counter[tuple[bool, tuple[str, ...]]] = Counter()
    for cost in costs:
        causes[cost.was_reloaded, cost.names] += round(cost.seconds * 1000)
    [((was_reloaded, names), _)] = causes.most_common(1)
    shown = ", ".join(names[:3]) + (" and others" if len(names) > 3 else "")
    if was_reloaded:
        what = f"loading the job's code again for each task, because {shown} can't be copied,"
    else:
        what = f"checking {shown} for changes"
    tasks = f"{len(results):,} tasks" if len(results) > 1 else "the task"
    yield Note(
        topic="slow",
        subject="isolation",
        text=f"{what} took {seconds:.1f} s, {seconds / total_s:.0%} of the time of {tasks}. Create "
        f"{'it' if len(names) == 1 else 'each'} in a function with @mapreduce.per_process, which "
        "tasks share without checks.",
    )
