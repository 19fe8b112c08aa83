"""What a task does if its executor does not share the driver's disk.

If only the program reads a job's output, and no step follows, the task writes to its own disk and
returns the files with its result. In all other cases the task is *refused*: it ends normally with
an error message instead of a result, because Spark would retry a task that raises an exception.
"""

import os
import socket
from pathlib import Path
from typing import NamedTuple

from dynamo.system import lookup
from mapreduce.engine.plan.specs import Task, slices_of

SCRATCH = "spark.mapreduce.scratch"
"""The Spark setting that names the location of `scratch`."""
SET_SCRATCH = (
    f"set {SCRATCH} in Spark's configuration to a URL that all machines reach, such as "
    "s3://BUCKET/scratch"
)
TOO_LARGE = f"the results are too large to return through Spark: {SET_SCRATCH}"
_USE_URLS = "use URLs (s3://, hdfs://, dynamo://), or a file system that all machines have mounted"


class Refused(Exception):
    """The task can't succeed on this executor, however often it is tried."""


class LocalOutput(NamedTuple):
    """The temporary folder of a run whose output is not at a URL."""

    folder: str = ""
    """A folder that the driver has created in the output; "" if the output is at a URL."""
    is_in_tmpdir: bool = False
    """True if neither the user nor the scratch setting has named the output."""
    max_returned_bytes: int = 0
    """The size of the files that a task may return through Spark; 0 if it may return none."""

    def must_return_files(self) -> bool:
        """Return False if this process can write to the folder, and otherwise True or raise."""
        if not self.folder or os.access(self.folder, os.W_OK | os.X_OK):
            return False
        if self.max_returned_bytes:
            return True
        problem = f"the executor on {socket.gethostname()} can't see or write to {self.folder}"
        if self.is_in_tmpdir:
            raise Refused(f"{problem}, the job's temporary folder: {SET_SCRATCH}")
        raise Refused(f"{problem}: {_USE_URLS} and that the executors' account may write")

    def returned_files(self, own_output: Path) -> dict[str, bytes]:
        """Return the files that a task has written to its own disk, by their relative paths."""
        paths = list(filter(lookup.is_file, own_output.rglob("*")))
        if sum(path.stat().st_size for path in paths) > self.max_returned_bytes:
            raise Refused(TOO_LARGE)
        return {str(path.relative_to(own_output)): path.read_bytes() for path in paths}


def check_inputs(task_spec: Task) -> None:
    """Raise `Refused` if this machine does not have the task's local input files."""
    for part in slices_of(task_spec):
        if part.source == "local" and not lookup.exists(part.path):
            raise Refused(
                f"{part.path} is missing on {socket.gethostname()}: {_USE_URLS}. If the file is "
                f"the result of an earlier job, {SET_SCRATCH}"
            )
