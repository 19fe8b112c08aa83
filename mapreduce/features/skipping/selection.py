"""The kind of task that processes only some records. `some_records` carries it out."""

from mapreduce.engine.plan.specs import JobSpec, Task, TaskSpec

LIMITS = "limits"
"""In the `Reads.context` of a task that has skipped records: with other limits it might not."""


def limits_of(spec: JobSpec) -> str:
    """The options that can decide whether a record takes too much time or memory."""
    of_steps = [(step.cpus, step.memory, step.concurrency) for step in spec.steps]
    return repr((float(spec.time_limit_s), spec.memory_limit_bytes, spec.memory_bytes, of_steps))


class SelectedTask(Task, frozen=True, kw_only=True):
    """Run `task` on some of its records, or of its groups if it is a reduce task."""

    task: TaskSpec
    probe: tuple[int, int] | None = None
    """Process only this range, and keep no output."""
    without: tuple[int, ...] = ()
    """The indexes to skip, in reading order."""
