"""The command line and the environment of a process that runs tasks, and of a template."""

import contextlib
import errno
import json
import os
import secrets
import subprocess
import sys
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from mapreduce.engine.processes import inheritance, killing, sandbox, syscalls
from mapreduce.engine.processes.inheritance import Inheritance
from mapreduce.engine.processes.launched import Spawned
from mapreduce.engine.processes.surroundings import surroundings
from mapreduce.engine.processes.worker_limits import WorkerLimits
from mapreduce.engine.usercode.shipping.ownership import is_own_file

START_METHOD = "MAPREDUCE_START_METHOD"
"""An environment variable: with "spawn", each process of tasks is a new Python."""

_ROOT = Path(__file__).parents[2]
_ENVIRONMENT = {"PYTHONHASHSEED": "0"}
"""Makes `hash` of a string, and the order of a set of strings, the same in all children on all
machines. So user code that depends on them gives the same result whichever attempt wins."""
_BOOT = (
    "import gc, json, os, sys; gc.disable(); "
    "sys.path[:], path, arguments = json.loads(sys.argv.pop()); "
)
"""How both programs begin. They import this package with one module path, and user code with
another. Garbage collection is off meanwhile: imports create no garbage. The argument is removed,
because user code would take it for one of the user's program."""
_CHILD = "from mapreduce.executor import child; sys.path[:] = path; child.main(*arguments)"
_TEMPLATE = (
    "null = os.open(os.devnull, os.O_WRONLY); os.dup2(null, 1); os.dup2(null, 2); os.close(null); "
    "from mapreduce.executor.templates import template; template.main(*arguments, path)"
)
"""Nobody reads what a template prints. It starts with pipes all the same, so that Python makes the
streams that its forks need."""


@dataclass(frozen=True)
class Origin:
    """Processes of equal origins begin alike."""

    surroundings: object
    """What `here` has returned."""
    variables: Mapping[str, str] = field(repr=False)
    """They are added to the environment."""
    libraries: frozenset[str] = frozenset()
    """The modules of libraries that its template has imported."""
    engine: frozenset[str] = field(default=frozenset(), compare=False)
    """The same for this package. They make no difference to a job but time."""
    inheritance: str = ""
    """See `Caller.inheritance`; "": they inherit from this process."""


def here() -> object:
    """Differs when a new process would inherit something else, or find other packages."""
    folders = (folder for folder in map(str, sys.path) if folder)
    installed = (folder for folder in folders if not is_own_file(f"{folder}/any.py"))
    return surroundings(), [*map(_changed_ns, installed)]


def _changed_ns(folder: str) -> int:
    """Each installation adds, replaces or removes an entry of the folder."""
    try:
        return Path(folder).stat().st_mtime_ns
    except OSError:
        return 0


def forks(allowance: WorkerLimits, variables: Mapping[str, str]) -> bool:
    """True if processes are forks of a template. Raises OSError for an unknown start method.

    A sandbox is entered by a command, and limits would count the template's memory. The system
    libraries of macOS don't survive a fork.
    """
    method = variables.get(START_METHOD) or os.environ.get(START_METHOD) or "fork"
    if method not in ("fork", "spawn"):
        raise OSError(errno.EINVAL, f"{START_METHOD} must be fork or spawn, not {method!r}")
    is_free = allowance.sandbox == "none" and not allowance.limited
    return method == "fork" and is_free and sys.platform == "linux"


def spawned(fds: list[int], scratch: str, allowance: WorkerLimits, origin: Origin) -> Spawned:
    """Start a process for tasks. It inherits the file descriptors `fds`. `scratch` is its own
    folder. Raises OSError."""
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
    argument = json.dumps([_without_current_folder(parent), parent.module_path, arguments])
    return [parent.python, "-P", "-c", _BOOT + program, argument]


def _without_current_folder(parent: Inheritance) -> list[str]:
    """A module path without the current folder, where a file such as `queue.py` would replace a
    module of the standard library."""
    current = {""}
    with contextlib.suppress(FileNotFoundError):  # it has been deleted
        current.add(parent.folder or str(Path.cwd()))
    return [*(folder for folder in parent.module_path if folder not in current), str(_ROOT)]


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
