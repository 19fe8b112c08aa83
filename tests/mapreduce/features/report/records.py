"""Build job records for tests of the code that reads them."""

from typing import Any

from mapreduce.engine.scheduling.events import JobState
from mapreduce.features.report.record import JobRecord, TaskRecord


def record(state: str, *running: str, **others: Any) -> JobRecord:
    """Return a job record for the run wc-1, with the given `running` attempts."""
    return JobRecord(
        name="wc",
        state=JobState(state),
        run="wc-1",
        inputs=("/in",),
        output="/out",
        output_format="text",
        created_at=0.0,
        tasks=tuple(TaskRecord(attempt=name, worker="w1", seconds=1.0) for name in running),
        **others,
    )
