"""What the processes of tasks inherit: from the process that starts them, or under
`mapreduce cluster` from the job's program on another host."""

import hashlib
import json
import os
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from mapreduce.engine.processes import killing

ALLOCATION = "MAPREDUCE_ALLOCATION"
"""The variable in which `mapreduce cluster` gives its meeting folder to its command."""
_SLURM_JOB = "MAPREDUCE_ALLOCATION_JOB"
"""The Slurm job to which that cluster belongs."""
_SET_BY_WORKERS = "DYNAMO_CONFIG", "DYNAMO_KEY"


class Inheritance(NamedTuple):
    python: str
    module_path: list[str]
    folder: str | None = None
    """None: the current one."""
    changes: Mapping[str, str | None] = {}
    """To the variables of this process; None removes one."""

    @property
    def variables(self) -> dict[str, str]:
        merged = {**os.environ, **self.changes}
        return {name: value for name, value in merged.items() if value is not None}


def read(file: str = "") -> Inheritance:
    """That in a JSON file, by default that of this process. Raises OSError."""
    if file:
        return Inheritance(*json.loads(Path(file).read_text()))
    return Inheritance(sys.executable, [*map(str, sys.path)])


def for_other_hosts(at_start: Mapping[str, str]) -> Inheritance:
    """That of this process, with the variables that differ from the `digests` at the command's
    start. For the others each host has its own value, as for TMPDIR."""
    changed = {name for name, _ in digests(os.environ).items() ^ at_start.items()}
    changes = {name: os.environ.get(name) for name in (*changed, *_SET_BY_WORKERS)}
    return read()._replace(folder=str(Path.cwd()), changes=changes)


def digests(variables: Mapping[str, str]) -> dict[str, str]:
    return {name: hashlib.sha256(os.fsencode(one)).hexdigest() for name, one in variables.items()}


def allocation_variables(meeting: Path) -> dict[str, str]:
    """What the command of `mapreduce cluster` needs to find its `allocation`."""
    return {ALLOCATION: str(meeting), _SLURM_JOB: os.environ.get("SLURM_JOB_ID", "")}


def allocation() -> str | None:
    """The meeting folder, in a program under `mapreduce cluster`. Not in a task, which would wait
    for its own slot, and not in another Slurm job, to which sbatch passes all variables."""
    job = os.environ.get("SLURM_JOB_ID")
    if killing.MARK in os.environ or (job and job != os.environ.get(_SLURM_JOB, job)):
        return None
    return os.environ.get(ALLOCATION) or None
