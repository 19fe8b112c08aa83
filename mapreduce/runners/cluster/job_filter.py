"""Which jobs `mapreduce jobs` and `Cluster.jobs` list."""

from collections.abc import Collection
from typing import Any

from mapreduce.engine.plan.options import checked_labels
from mapreduce.engine.scheduling.events import JobState
from mapreduce.errors import JobError

STATES = tuple(state.value for state in JobState)


def conditions(
    pattern: str, states: Collection[str], labels: Collection[tuple[str, str | None]]
) -> dict[str, Any]:
    """Return the fields of a `JobQuery` that select jobs by name pattern, state and labels.

    Empty `states` match any state. A job must have all `labels`, where the value None matches
    any value. Raises `JobError` for an invalid state or label.
    """
    if unknown := [state for state in states if state not in STATES]:
        raise JobError(f"{unknown[0]!r:.80} is not a state of jobs: use one of {', '.join(STATES)}")
    for key, value in labels:
        checked_labels({key: "" if value is None else value})
    return {"name": pattern, "states": list(states), "labels": list(labels)}
