"""Which jobs `mapreduce jobs` and `Cluster.jobs` list."""

import fnmatch
from collections.abc import Callable, Collection

from mapreduce.engine.plan.options import checked_labels
from mapreduce.engine.scheduling.events import JobState
from mapreduce.errors import JobError
from mapreduce.features.report.record import JobRecord

STATES = tuple(state.value for state in JobState)


def matcher(
    pattern: str, states: Collection[str], labels: Collection[tuple[str, str | None]]
) -> Callable[[JobRecord], bool]:
    """Return a predicate that selects jobs by name pattern, state and labels.

    Empty `states` match any state. A job must have all `labels`, where the value None matches
    any value. Raises `JobError` for an invalid state or label.
    """
    if unknown := [state for state in states if state not in STATES]:
        raise JobError(f"{unknown[0]!r:.80} is not a state of jobs: use one of {', '.join(STATES)}")
    for key, value in labels:
        checked_labels({key: "" if value is None else value})

    def matches(record: JobRecord) -> bool:
        own = record.labels
        return (
            fnmatch.fnmatchcase(record.name, pattern)
            and (not states or record.state in states)
            and all(key in own and value in (None, own[key]) for key, value in labels)
        )

    return matches
