"""The interpreter, module path, working folder and environment that task processes inherit.

These normally come from the parent process. Under `mapreduce cluster` they come from the
user's program, which may run on another host.
"""

import functools
import hashlib
import json
import os
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from mapreduce.engine.processes import killing

ALLOCATION = "MAPREDUCE_ALLOCATION"
"""The environment variable by which `mapreduce cluster` passes on its rendezvous folder."""
_SLURM_JOB = "MAPREDUCE_ALLOCATION_JOB"
"""The environment variable with the ID of the Slurm job in which `mapreduce cluster` runs."""
_SET_BY_WORKERS = "DYNAMO_CONFIG", "DYNAMO_KEY"


class Inheritance(NamedTuple):
    python: str
    module_path: list[str]
    folder: str | None = None
    """The working folder, or None for the current folder."""
    changes: Mapping[str, str | None] = {}
    """Changes to this process's environment variables. A value of None removes the variable."""

    @property
    def variables(self) -> dict[str, str]:
        merged = {**os.environ, **self.changes}
        return {name: value for name, value in merged.items() if value is not None}


def read(file: str = "") -> Inheritance:
    """Load inherited settings from a JSON file, or return this process's. Raises OSError."""
    if file:
        return Inheritance(*json.loads(Path(file).read_text()))
    return Inheritance(sys.executable, [*map(str, sys.path)])


def for_other_hosts(at_start: Mapping[str, str]) -> Inheritance:
    """Return the settings of this process that tasks on other hosts should inherit.

    `at_start` contains the `digests` of the environment when the user's command started.
    Variables that have not changed since then keep each host's own value, as TMPDIR must.
    """
    changed = {name for name, _ in digests(os.environ).items() ^ at_start.items()}
    changes = {name: os.environ.get(name) for name in (*changed, *_SET_BY_WORKERS)}
    return read()._replace(folder=str(Path.cwd()), changes=changes)


@functools.cache
def variables_at_start() -> Mapping[str, str]:
    """Return the environment with which this process began, or the current one if it is unknown."""
    if sys.platform != "linux":
        import psutil

        return dict(psutil.Process().environ())
    try:
        entries = os.fsdecode(Path("/proc/self/environ").read_bytes()).split("\0")
    except OSError:  # A sandbox may lack /proc.
        return os.environ
    return dict(entry.partition("=")[::2] for entry in entries)


def digests(variables: Mapping[str, str]) -> dict[str, str]:
    return {name: hashlib.sha256(os.fsencode(val)).hexdigest() for name, val in variables.items()}


def allocation_variables(meeting: Path) -> dict[str, str]:
    """Return the environment variables by which a command finds its `mapreduce cluster`."""
    return {ALLOCATION: str(meeting), _SLURM_JOB: os.environ.get("SLURM_JOB_ID", "")}


def allocation() -> str | None:
    """Return the rendezvous folder if this program runs under `mapreduce cluster`, or None.

    Returns None inside a task, because a nested job would wait for the task's own slot. Also
    returns None in another Slurm job, which has only inherited the variables through sbatch.
    """
    job = os.environ.get("SLURM_JOB_ID")
    if killing.MARK in os.environ or (job and job != os.environ.get(_SLURM_JOB, job)):
        return None
    return os.environ.get(ALLOCATION) or None
