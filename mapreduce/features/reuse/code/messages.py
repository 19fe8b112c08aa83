"""The two kinds of tasks that reuse adds, and the special values in the `Reads` of a result."""

from mapreduce.engine.plan.specs import Task

MOST_READ = 5000
TOO_MANY = f"the code opens more than {MOST_READ:,} files, which are not compared"
COPIED = "copied"
"""In `Reads.context`: another process has got the context."""


class FingerprintTask(Task, frozen=True, kw_only=True):
    """Read no input, and only return the fingerprints of the job's code."""


class LookTask(Task, frozen=True, kw_only=True):
    """Return the versions of these files as the job's tasks see them, in `Reads.files`."""

    paths: tuple[str, ...]
