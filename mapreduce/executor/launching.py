"""The command line and the environment of a process that runs tasks."""

import contextlib
import json
import os
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

from mapreduce.processes import killing, sandbox, syscalls
from mapreduce.processes.worker_limits import WorkerLimits

_ROOT = Path(__file__).parents[2]
_ENVIRONMENT = {"PYTHONHASHSEED": "0"}
"""Makes `hash` of a string, and the order of a set of strings, the same in all children on all
machines. So user code that depends on them gives the same result whichever attempt wins."""
_BOOT = (
    "import gc, json, sys; gc.disable(); sys.path[:], path = json.loads(sys.argv[3]); "
    "from mapreduce.executor import child; sys.path[:] = path; "
    "words = sys.argv[:]; del sys.argv[1:]; child.main(int(words[1]), int(words[2]), words[4])"
)
"""The program of a child. It imports this package with one module path, and user code with another.
Garbage collection is off meanwhile: imports create no garbage. Its arguments are removed, because
user code would take them for those of the user's program."""


def launched(
    fds: list[int], mark: str, scratch: str, allowance: WorkerLimits, variables: Mapping[str, str]
) -> "subprocess.Popen[bytes]":
    """Start the process. It inherits the file descriptors `fds` and has `mark` and `variables` in
    its environment. `scratch` is its own folder. Raises OSError."""
    own = {**_ENVIRONMENT, killing.MARK: mark}
    path = sandbox.module_path(sys.path) if allowance.is_sandboxed else [*map(str, sys.path)]
    both = json.dumps([_without_current_folder(path), path])
    own_folder = sandbox.INSIDE if allowance.is_sandboxed else scratch
    command = [sys.executable, "-P", "-c", _BOOT, *map(str, fds), both, own_folder]
    if allowance.is_sandboxed:
        with syscalls.opened() as filters, sandbox.only_inside(variables) as setting:
            sandboxed = sandbox.wrapped(command, scratch, allowance, filters, setting)
            return _popen(sandboxed, sandbox.environment(own), [*fds, *filters, setting])
    if allowance.sandbox == "limits":
        own["TMPDIR"] = scratch  # so that disk_mb covers the temporary files of user code
    return _popen(command, {**os.environ, **variables, **own}, fds)


def _without_current_folder(path: list[str]) -> list[str]:
    """A module path without the current folder, where a file such as `queue.py` would replace a
    module of the standard library."""
    current = {""}
    with contextlib.suppress(FileNotFoundError):  # it has been deleted
        current.add(str(Path.cwd()))
    return [*(folder for folder in path if folder not in current), str(_ROOT)]


def _popen(
    command: list[str], environment: dict[str, str], fds: list[int]
) -> "subprocess.Popen[bytes]":
    return subprocess.Popen(
        command,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        pass_fds=fds,
        start_new_session=True,
    )
