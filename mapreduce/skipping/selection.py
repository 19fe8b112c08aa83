"""The kind of task that processes only some records. `some_records` carries it out."""

from mapreduce.jobs.specs import Task, TaskSpec


class SelectedTask(Task, frozen=True, kw_only=True):
    """Run `task` on some of its records, or of its groups if it is a reduce task."""

    task: TaskSpec
    probe: tuple[int, int] | None = None
    """Process only this range, and keep no output."""
    without: tuple[int, ...] = ()
    """The indexes to skip, in reading order."""
