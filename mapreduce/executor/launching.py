"""Builds the command lines and environments of task and template processes, and starts them."""

import contextlib
import errno
import json
import os
import secrets
import subprocess
import sys
from collections.abc import Mapping
from dataclasses import dataclass, field
from importlib.machinery import PathFinder
from pathlib import Path

from mapreduce.engine.processes import inheritance, killing, sandbox, syscalls
from mapreduce.engine.processes.inheritance import Inheritance
from mapreduce.engine.processes.inherited_state import surroundings
from mapreduce.engine.processes.launched import Spawned
from mapreduce.engine.processes.worker_limits import WorkerLimits
from mapreduce.engine.usercode.shipping.ownership import is_own_file

START_METHOD = "MAPREDUCE_START_METHOD"
"""The environment variable that selects "fork" (default) or "spawn" for task processes."""

_ROOT = Path(__file__).parents[2]
_ENVIRONMENT = {"PYTHONHASHSEED": "0"}
"""Makes string hashes, and so the order of string sets, the same in all task processes.

User code that depends on them then gives the same result whichever attempt wins.
"""
_BOOT = (
    "import gc, json, os, sys; gc.disable(); "
    "sys.path[:], path, arguments = json.loads(sys.argv.pop()); "
)
"""The start of the `python -c` program for task and template processes.

This package is imported with one module path, and user code with another. Garbage collection
is disabled because imports create no garbage. The JSON argument is removed from `sys.argv`,
because user code would mistake it for its own.
"""
_CHILD = "from mapreduce.executor import child; sys.path[:] = path; child.main(*arguments)"
_TEMPLATE = (
    "null = os.open(os.devnull, os.O_WRONLY); os.dup2(null, 1); os.dup2(null, 2); os.close(null); "
    "from mapreduce.executor.templates import template; template.main(*arguments, path)"
)
"""The program of a template process, whose output is discarded.

The process still starts with pipes, so that Python creates the kind of streams its forks need.
"""


@dataclass(frozen=True)
class Origin:
    """The starting state of a task process. Processes with equal origins are interchangeable."""

    surroundings: object
    """A snapshot of the parent's inheritable state, from `here`."""
    variables: Mapping[str, str] = field(repr=False)
    """Extra environment variables for the process."""
    libraries: frozenset[str] = frozenset()
    """The third-party modules that the template process imports before forking."""
    engine: frozenset[str] = field(default=frozenset(), compare=False)
    """The engine modules that the template imports. They affect only speed, so aren't compared."""
    inheritance: str = ""
    """The file with the inherited settings (`Caller.inheritance`), or "" for this process's."""


def here() -> object:
    """Return a value that changes with this process's inheritable state or installed packages."""
    folders = (folder for folder in map(str, sys.path) if folder)
    installed = (folder for folder in folders if not is_own_file(f"{folder}/any.py"))
    return surroundings(), [*map(_changed_ns, installed)]


def _changed_ns(folder: str) -> int:
    """Return a folder's mtime, which changes whenever a package is installed or removed there."""
    try:
        return Path(folder).stat().st_mtime_ns
    except OSError:
        return 0


def forks(allowance: WorkerLimits, variables: Mapping[str, str]) -> bool:
    """Return True if task processes should be forked from a template instead of spawned.

    Sandboxes need a command to enter them, and worker limits would count the template's
    memory. The system libraries of macOS don't survive a fork. Raises OSError for an unknown
    start method.
    """
    method = variables.get(START_METHOD) or os.environ.get(START_METHOD) or "fork"
    if method not in ("fork", "spawn"):
        raise OSError(errno.EINVAL, f"{START_METHOD} must be fork or spawn, not {method!r}")
    is_unrestricted = allowance.sandbox == "none" and not allowance.limited
    return method == "fork" and is_unrestricted and sys.platform == "linux"


def spawned(fds: list[int], scratch: str, allowance: WorkerLimits, origin: Origin) -> Spawned:
    """Spawn a task process that inherits `fds` and owns the folder `scratch`. Raises OSError."""
    mark = secrets.token_hex(8)
    variables = origin.variables
    own = {**_ENVIRONMENT, killing.MARK: mark}
    if allowance.is_sandboxed:
        parent = Inheritance(sys.executable, sandbox.module_path(sys.path))
        command = _command(_CHILD, parent, *fds, sandbox.INSIDE)
        with syscalls.opened() as filters, sandbox.only_inside(variables) as setting:
            sandboxed = sandbox.wrapped(command, scratch, allowance, filters, setting)
            process = _popen(sandboxed, sandbox.environment(own), [*fds, *filters, setting])
    else:
        if allowance.sandbox == "limits":
            own["TMPDIR"] = scratch  # so that disk_mb covers the temporary files of user code
        parent = inheritance.read(origin.inheritance)
        command = _command(_CHILD, parent, *fds, scratch)
        process = _popen(command, {**parent.variables, **variables, **own}, fds, parent.folder)
    return Spawned(process, mark, allowance.is_sandboxed)


def template(fd: int, mark: str, origin: Origin) -> "subprocess.Popen[bytes]":
    """Start a template that gets its requests on the socket `fd`. Raises OSError."""
    parent = inheritance.read(origin.inheritance)
    environment = {**parent.variables, **origin.variables, **_ENVIRONMENT, killing.MARK: mark}
    return _popen(_command(_TEMPLATE, parent, fd), environment, [fd], parent.folder)


def _command(program: str, parent: Inheritance, *arguments: int | str) -> list[str]:
    argument = json.dumps([_boot_path(parent), parent.module_path, arguments])
    return [parent.python, "-P", "-c", _BOOT + program, argument]


def _boot_path(parent: Inheritance) -> list[str]:
    """Return the module path with which a new process imports this copy of the package.

    The current folder is left out, because a file such as `queue.py` could shadow a module of the
    standard library. If the package is in that folder, it goes just before any installed copy.
    """
    current = {""}
    with contextlib.suppress(FileNotFoundError):  # the current folder has been deleted
        current.add(parent.folder or str(Path.cwd()))
    path = [folder for folder in parent.module_path if folder not in current]
    specs = (PathFinder.find_spec("mapreduce", [folder]) for folder in path)
    # A folder without `__init__.py` is not a copy, and its spec has no origin.
    copies = (at for at, spec in enumerate(specs) if spec and spec.origin)
    path.insert(next(copies, len(path)), str(_ROOT))
    return path


def _popen(
    command: list[str], environment: dict[str, str], fds: list[int], folder: str | None = None
) -> "subprocess.Popen[bytes]":
    return subprocess.Popen(
        command,
        env=environment,
        cwd=folder,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        pass_fds=fds,
        start_new_session=True,
    )
