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
"""The number of bubblewrap's own processes: one outside, and the first one inside."""


def wrapped(
    command: list[str],
    scratch: str,
    allowance: WorkerLimits,
    filters: Iterable[int] = (),
    setting: int | None = None,
) -> list[str]:
    """The command line that runs `command` in a sandbox. `filters` are inherited file descriptors
    of system call filters (`mapreduce.engine.processes.syscalls`), `setting` is one of
    `only_inside`."""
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
    if Path("/proc/keys").exists():  # it lists the names of the kernel's keys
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
    """The options for a system folder. /bin and others are links into /usr on most systems."""
    if os.path.islink(path):  # noqa: PTH114
        return ["--symlink", os.readlink(path), path]  # noqa: PTH115
    return ["--ro-bind", path, path] if Path(path).is_dir() else []


def _python() -> list[str]:
    """The folders of Python, its environment and this project's packages, without those inside
    others."""
    folders = {sys.base_prefix, sys.base_exec_prefix, sys.prefix, sys.exec_prefix}
    folders |= {str(_ROOT / package) for package in _PACKAGES}
    outermost: list[str] = []
    for folder in sorted(folders):
        if not any(Path(folder).is_relative_to(outer) for outer in (*outermost, "/usr")):
            outermost.append(folder)
    return outermost


def _links_to_python() -> Iterator[Path]:
    """The links from the environment to its Python that are in no folder of the sandbox, as uv
    makes one in ~/.local/bin."""
    visible = (*_SYSTEM, *(f"/etc/{name}" for name in _ETC), *_python())
    path = Path(sys.executable)
    while path.is_symlink():
        if not any(map(path.is_relative_to, visible)):
            yield path
        path = Path(os.path.normpath(path.parent / path.readlink()))


def module_path(path: Iterable[str]) -> list[str]:
    """`sys.path` for a sandboxed process, without the current folder, which is another one
    there."""
    return [*filter(None, path), str(_ROOT)]


def environment(own: Mapping[str, str]) -> dict[str, str]:
    """The whole environment of a sandboxed process: fixed variables, the worker's language
    settings, and `own`. bubblewrap must have the same one, as the process can read bubblewrap's."""
    kept = {name: os.environ[name] for name in _KEPT_VARIABLES if name in os.environ}
    path = f"{Path(sys.executable).parent}:/usr/local/bin:/usr/bin:/bin"
    fixed = {"PATH": path, "HOME": INSIDE, "TMPDIR": INSIDE, "USER": "task", "LOGNAME": "task"}
    return {**kept, **fixed, **own}


@contextlib.contextmanager
def only_inside(variables: Mapping[str, str]) -> Iterator[int]:
    """A file descriptor with the options that set a job's variables in the sandbox. In bubblewrap's
    own environment, LD_PRELOAD would run code outside; its command line is for all to read."""
    words = (word for name, value in variables.items() for word in ("--setenv", name, value))
    with _file_in_memory() as file:
        file.write(b"".join(os.fsencode(word) + b"\0" for word in words))
        file.seek(0)
        yield file.fileno()


def _file_in_memory() -> BinaryIO:
    """A file without a name, for secrets. Builds of Python for an old C library, such as those of
    conda-forge, lack `memfd_create`."""
    if hasattr(os, "memfd_create"):
        return os.fdopen(os.memfd_create("variables"), "w+b", buffering=0)
    return tempfile.TemporaryFile(buffering=0, dir="/dev/shm")


def check(allowance: WorkerLimits) -> None:
    """Raise `SandboxFailed` if this machine does not support the sandbox that its owner configured.
    Tasks never run without it."""
    if allowance.sandbox == "none":
        return
    if not Path("/proc/self/stat").exists():
        raise SandboxFailed(refused(allowance, "it needs Linux, and its /proc"))
    if allowance.is_sandboxed:
        if shutil.which(BWRAP) is None:
            raise SandboxFailed(
                refused(allowance, "bubblewrap is not installed: apt install bubblewrap")
            )
        _try(allowance)


def _try(allowance: WorkerLimits) -> None:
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
    """The error of a worker that can't have its sandbox. `reason` ends with a remedy."""
    return (
        f"worker {allowance.worker} does not start: sandbox = {allowance.sandbox} in its section "
        f"of cluster.ini, and {reason}; or set sandbox = none if you trust everyone who submits "
        "jobs"
    )


_CLEANUP = 'exec 3<&0; { read done <&3 || { sleep 1; rm -rf -- "$0"; }; } &'
"""Deletes the folder `$0` if its input closes without a line. It runs in the background as an
orphan, so that it survives if the worker is killed with all its children."""


@contextlib.contextmanager
def home() -> Iterator[str]:
    """A folder for the scratch folders of a worker's tasks. It is deleted at the end of the `with`
    block, or a second after this process was killed: sandboxed processes can't delete it."""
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
