"""Runs a task's process in a bubblewrap sandbox (bwrap(1)).

The process has its own namespaces for network, processes, IPC and mounts, and no capabilities. Its
file system has only what Python needs:

    /usr, /bin, /lib, ...       the system's programs and libraries, read-only
    /etc                        only the files that these need to start
    Python, its environment     at their usual paths, read-only; also the packages dynamo and
                                mapreduce
    /tmp                        the scratch folder of the process, the only writable folder
    /dev, /proc                 its own; /dev/shm is small
    bind mounts                 folders that the worker gives it, such as the sockets of the store

Nothing else of the machine is visible: not /home, nor the worker's folder. Namespaces don't isolate
the kernel's keys, so the system calls for these are blocked
(`mapreduce.engine.processes.syscalls`).
"""

import contextlib
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import BinaryIO

from mapreduce.engine.processes import scratch, syscalls
from mapreduce.engine.processes.worker_limits import WorkerLimits
from mapreduce.errors import SandboxFailed

BWRAP = "bwrap"
INSIDE = "/tmp"
"""The path of the scratch folder inside the sandbox."""
STORE = "/run/store"
"""The path of the store's sockets inside the sandbox."""
REQUIREMENTS = "/run/requirements"
"""The path of the job's installed libraries inside the sandbox."""
SHM_BYTES = 64 << 20
"""The size of /dev/shm, for semaphores and shared memory."""

_ROOT = Path(__file__).parents[3]
_PACKAGES = ("dynamo", "mapreduce")
_SYSTEM = ("/usr", "/bin", "/sbin", "/lib", "/lib32", "/lib64", "/nix/store", "/gnu/store")
_ETC = (
    "alternatives",
    "ld.so.cache",
    "ld.so.conf",
    "ld.so.conf.d",
    "localtime",
    "mime.types",
    "nsswitch.conf",
    "timezone",
)
_KEPT_VARIABLES = ("LANG", "LC_ALL", "LC_CTYPE", "TZ")
_NAMESPACES = (
    "--unshare-user",
    "--disable-userns",
    "--unshare-ipc",
    "--unshare-pid",
    "--unshare-net",
    "--unshare-uts",
    "--unshare-cgroup-try",
    "--cap-drop",
    "ALL",
    "--die-with-parent",
    "--new-session",
)
OWN_PROCESSES = 2
"""The number of bubblewrap's own processes: one outside the sandbox, and init inside it."""


def wrapped(
    command: list[str],
    scratch: str,
    allowance: WorkerLimits,
    filters: Iterable[int] = (),
    setting: int | None = None,
) -> list[str]:
    """Return the command line that runs `command` in a sandbox.

    `filters` are the file descriptors of seccomp filters (see `syscalls`). `setting` is a
    file descriptor from `only_inside`. bubblewrap must inherit all of them.
    """
    options = [*_NAMESPACES, "--hostname", "task"]
    if setting is not None:
        options += ["--args", str(setting)]
    for descriptor in filters:
        options += ["--seccomp", str(descriptor)]
    for path in _SYSTEM:
        options += _system(path)
    for path in (f"/etc/{name}" for name in _ETC):
        options += ["--ro-bind-try", path, path]
    options += ["--dev", "/dev", "--size", str(SHM_BYTES), "--tmpfs", "/dev/shm"]
    options += ["--remount-ro", "/dev", "--proc", "/proc"]
    if Path("/proc/keys").exists():  # hide this file, because it lists the kernel's keyrings
        options += ["--ro-bind", "/dev/null", "/proc/keys"]
    options += ["--remount-ro", "/proc"]
    options += ["--bind", scratch, INSIDE, "--chdir", INSIDE]
    for path in _python():
        options += ["--ro-bind", path, path]
    for link in _links_to_python():
        options += ["--symlink", str(link.readlink()), str(link)]
    for bind in allowance.binds:
        options += ["--bind" if bind.writable else "--ro-bind", bind.here, bind.inside]
    program = shutil.which(BWRAP) or BWRAP  # searched in the worker's PATH, not the sandbox's
    return [program, *options, "--remount-ro", "/", *command]


def _system(path: str) -> list[str]:
    """Return the options that expose a system folder, which may be a symlink into /usr."""
    if os.path.islink(path):  # noqa: PTH114
        return ["--symlink", os.readlink(path), path]  # noqa: PTH115
    return ["--ro-bind", path, path] if Path(path).is_dir() else []


def _python() -> list[str]:
    """Return the outermost folders that contain Python, its environment and this project."""
    folders = {sys.base_prefix, sys.base_exec_prefix, sys.prefix, sys.exec_prefix}
    folders |= {str(_ROOT / package) for package in _PACKAGES}
    outermost: list[str] = []
    for folder in sorted(folders):
        if not any(Path(folder).is_relative_to(outer) for outer in (*outermost, "/usr")):
            outermost.append(folder)
    return outermost


def _links_to_python() -> Iterator[Path]:
    """Yield the symlinks on the way to the Python executable that no sandbox mount contains.

    For example, uv creates such a link in ~/.local/bin.
    """
    visible = (*_SYSTEM, *(f"/etc/{name}" for name in _ETC), *_python())
    path = Path(sys.executable)
    while path.is_symlink():
        if not any(map(path.is_relative_to, visible)):
            yield path
        path = Path(os.path.normpath(path.parent / path.readlink()))


def module_path(path: Iterable[str]) -> list[str]:
    """Return `sys.path` for a sandbox, without the current folder, which differs there."""
    return [*filter(None, path), str(_ROOT)]


def environment(own: Mapping[str, str]) -> dict[str, str]:
    """Return a sandbox's environment: the worker's locale, fixed variables and `own`.

    bubblewrap itself must start with this environment too, because the sandboxed process can
    read bubblewrap's.
    """
    kept = {name: os.environ[name] for name in _KEPT_VARIABLES if name in os.environ}
    path = f"{Path(sys.executable).parent}:/usr/local/bin:/usr/bin:/bin"
    fixed = {"PATH": path, "HOME": INSIDE, "TMPDIR": INSIDE, "USER": "task", "LOGNAME": "task"}
    return {**kept, **fixed, **own}


@contextlib.contextmanager
def only_inside(variables: Mapping[str, str]) -> Iterator[int]:
    """Yield a file descriptor with bubblewrap options that set variables inside the sandbox.

    The variables can't go into bubblewrap's own environment, where LD_PRELOAD would run code
    outside the sandbox. Nor can they go on its command line, which every user can read.
    """
    words = (word for name, value in variables.items() for word in ("--setenv", name, value))
    with _file_in_memory() as file:
        file.write(b"".join(os.fsencode(word) + b"\0" for word in words))
        file.seek(0)
        yield file.fileno()


def _file_in_memory() -> BinaryIO:
    """Open an anonymous in-memory file, so that secrets are not written to disk.

    Python builds for an old C library, such as those of conda-forge, lack `memfd_create`.
    """
    if hasattr(os, "memfd_create"):
        return os.fdopen(os.memfd_create("variables"), "w+b", buffering=0)
    return tempfile.TemporaryFile(buffering=0, dir="/dev/shm")


def check(allowance: WorkerLimits) -> None:
    """Raise `SandboxFailed` if this machine does not support the configured sandbox.

    Tasks never fall back to running without the sandbox.
    """
    if allowance.sandbox == "none":
        return
    if not Path("/proc/self/stat").exists():
        raise SandboxFailed(refused(allowance, "it needs Linux, and its /proc"))
    if allowance.is_sandboxed:
        if shutil.which(BWRAP) is None:
            raise SandboxFailed(
                refused(allowance, "bubblewrap is not installed: apt install bubblewrap")
            )
        _check_python_starts(allowance)


def _check_python_starts(allowance: WorkerLimits) -> None:
    """Raise `SandboxFailed` if Python does not start in a sandbox."""
    imports = [sys.executable, "-P", "-c", "import dynamo, mapreduce"]
    own = {"PYTHONPATH": ":".join(module_path(sys.path))}
    with tempfile.TemporaryDirectory() as folder, syscalls.opened() as filters:
        test = subprocess.run(
            wrapped(imports, folder, allowance, filters),
            env=environment(own),
            pass_fds=filters,
            capture_output=True,
            text=True,
            check=False,
        )
    if test.returncode:
        errors = test.stderr.strip().splitlines() or [f"exit code {test.returncode}"]
        raise SandboxFailed(
            refused(
                allowance,
                f"bubblewrap does not work here ({errors[-1]}); it needs version 0.8 and user "
                "namespaces: see sysctl user.max_user_namespaces and "
                "kernel.unprivileged_userns_clone, AppArmor's "
                "kernel.apparmor_restrict_unprivileged_userns, and inside a container its seccomp "
                "profile",
            )
        )


def refused(allowance: WorkerLimits, reason: str) -> str:
    """Return the error for a worker whose sandbox is unavailable. End `reason` with a remedy."""
    return (
        f"worker {allowance.worker} does not start: it has sandbox = {allowance.sandbox} in "
        f"cluster.ini, but {reason}; or set sandbox = none if you trust everyone who submits jobs"
    )


_CLEANUP = 'exec 3<&0; { read done <&3 || { sleep 1; rm -rf -- "$0"; }; } &'
"""A shell script that deletes the folder `$0` if its stdin closes before a line arrives.

It runs as an orphan in the background, so it survives if the worker's process tree is killed.
"""


@contextlib.contextmanager
def home() -> Iterator[str]:
    """Create and yield the parent folder for a worker's scratch folders.

    The folder is deleted at the end of the `with` block. If this process is killed, a
    background script deletes it a second later, because sandboxed processes can't.
    """
    folder = tempfile.mkdtemp(prefix="mapreduce-worker-")
    cleanup_end, own_end = os.pipe()
    subprocess.run(
        ["/bin/sh", "-c", _CLEANUP, folder],
        stdin=cleanup_end,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
        check=True,
    )
    os.close(cleanup_end)
    try:
        yield folder
    finally:
        scratch.remove(folder)
        os.write(own_end, b"done\n")
        os.close(own_end)
