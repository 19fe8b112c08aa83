"""The kind of task that processes only some records. `record_ranges` carries it out."""

from collections.abc import Iterable

import msgspec

from mapreduce.engine.plan.specs import JobSpec, Task, TaskSpec
from mapreduce.features.outcomes import Skipped

RECORDS = 0
"""The gate for the task's records or groups.

A *gate* is a place where an attempt can leave something out. A `Dataset` adds gates with higher
numbers, for the items that it unpacks from records (`mapreduce.dataset.plan.gates`).
"""
LIMITS = "limits"
"""The `Reads.context` key for the time and memory limits of a task that skipped records.

Reuse has to compare them, because the records might succeed under other limits.
"""


def limits_of(spec: JobSpec) -> str:
    """Encode the options that decide whether a record takes too much time or memory."""
    of_steps = [(step.cpus, step.memory, step.concurrency) for step in spec.steps]
    return repr((float(spec.time_limit_s), spec.memory_limit_bytes, spec.memory_bytes, of_steps))


def count_records(skipped: Iterable[Skipped]) -> int:
    """Count the skipped records. Several skipped items of one record count once."""
    return len({entry.number for entry in skipped})


class SelectedTask(Task, frozen=True, kw_only=True):
    """Run `task` on some of its records, or of its groups if it is a reduce task."""

    task: TaskSpec
    probe: tuple[int, int] | None = None
    """For a trial run, the range of indexes to let through `gate`.

    A trial run lets nothing through later gates, and discards its output.
    """
    gate: int = RECORDS
    without: tuple[int, ...] = ()
    """The indexes of the records to skip, in reading order."""
    without_items: dict[int, tuple[int, ...]] = msgspec.field(default_factory=dict)
    """For each later gate, the indexes of the items to skip."""
