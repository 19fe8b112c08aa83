"""The two kinds of tasks that reuse adds, and the special values in the `Reads` of a result."""

from mapreduce.engine.plan.specs import Task

MAX_FILES_READ = 5000
TOO_MANY = f"the code opens more than {MAX_FILES_READ:,} files, which are not compared"
COPIED = "copied"
"""A key of `Reads.context` that means the task's context was copied to another process."""


class FingerprintTask(Task, frozen=True, kw_only=True):
    """A task that reads no input, and only returns the fingerprints of the job's code."""


class LookTask(Task, frozen=True, kw_only=True):
    """A task that returns, in `Reads.files`, the versions of `paths` on its machine."""

    paths: tuple[str, ...]
