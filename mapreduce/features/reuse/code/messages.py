"""The two kinds of tasks that reuse adds, and the special values in their results."""

import os
import zlib
from collections.abc import Iterable

import msgspec

from mapreduce.engine.plan.specs import StepSpec, Task

MAX_FILES_READ = 5000
TOO_MANY = f"the code opens more than {MAX_FILES_READ:,} files, which are not compared"
COPIED = "copied"
"""A key of `Reads.context` that means the task's context was copied to another process."""
SEED = "seed"
"""The first word of the keys of `Reads.context` that come from `seeds_of`."""
ARGUMENTS = "arguments"
"""A key of `Reads.context` that means the job's code has read the program's `sys.argv`."""
CURRENT = "current"
"""A value in `Reads.definitions` that stands for the definition's digest in the current run."""
ANY = "*"
"""A key of `Reads.definitions` that means a child process may have unpickled any of the code."""
SIDE_FILE = "side-file"
"""Follows a path's versions in the answer to a `Query` if the path leads to a side file."""

# The labels of the ingredients that are not code, which `reuse_despite_changes` must not ignore.
VARIABLE = "the variable "
"""Followed by the name of an environment variable."""
DECLARED = " of depends_on"
"""Preceded by a path."""


def seeds_of(step: StepSpec, generators: Iterable[str]) -> dict[str, str]:
    """Return the entries of `Reads.context` for a task that has drawn from these generators."""
    place = checksum(step.seed_name)
    return {f"{SEED} {key} {place}": str(step.seeds.get(key, "")) for key in generators}


def checksum(variable: str) -> int:
    """Return the number that stands for a variable's name in `StepPrints.variables`."""
    return zlib.crc32(os.fsencode(variable))


class Query(msgspec.Struct, frozen=True, kw_only=True):
    """What a `LookTask` examines. The first three fields correspond to those of `Reads`."""

    files: tuple[str, ...] = ()
    libraries: tuple[str, ...] = ()
    definitions: tuple[str, ...] = ()
    fingerprinted: tuple[str, ...] | None = None
    """Files that must not have changed since the run began, or None to check nothing.

    The paths of `depends_on` are checked with them. `Reads.changed` names a change.
    """


class FingerprintTask(Task, frozen=True, kw_only=True):
    """A task that reads no input, and only returns the fingerprints of the job's code."""


class LookTask(Task, frozen=True, kw_only=True):
    """A task that returns, in its `Reads`, the current state of what other tasks have used."""

    query: Query
    began_ns: int
    """When the run began."""
