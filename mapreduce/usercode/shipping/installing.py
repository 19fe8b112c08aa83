"""Installs the requirements of a job with uv or pip, once on each machine.

    CACHE/KEY/site-packages     the libraries; the folder KEY appears when they are complete
    CACHE/KEY.building          an installation that runs, or was killed
    CACHE/KEY.lock              locked by the process that installs, and by its installer

KEY is a digest of the requirements, the Python and the job's settings for the installer.
Installers run the code of packages, so this belongs in a task's process.
"""

import contextlib
import fcntl
import hashlib
import importlib.util
import os
import shutil
import site
import subprocess
import sys
from collections import deque
from collections.abc import Callable, Iterator
from pathlib import Path

from mapreduce.data.locations import cache_home
from mapreduce.errors import JobError
from mapreduce.jobs import requirements, variables
from mapreduce.jobs.specs import JobSpec
from mapreduce.usercode.shipping.ownership import location_of, unload

Tell = Callable[[str], None]
"""Hears each line of progress, and "" at the end."""
LocalFile = Callable[[str], str | os.PathLike[str]]
"""The path of a side file of the job, by its name."""
ERROR_LINES = 30


def cache_folder() -> Path:
    return cache_home() / "requirements"


def key_of(spec: JobSpec) -> str:
    """The name of the job's libraries in the cache."""
    settings = {
        name: value
        for name, value in spec.env.items()
        if name.startswith(("PIP_", "UV_")) or f"${{{name}}}" in spec.requirements
    }
    content = requirements.with_wheels_at(spec.requirements, lambda name: name)
    # Installed scripts name the interpreter in their first line.
    parts = content, sys.version, sys.executable, variables.fingerprint(settings)
    return hashlib.sha256(repr(parts).encode()).hexdigest()[:32]


@contextlib.contextmanager
def activated(spec: JobSpec, local_file: LocalFile, tell: Tell | None = None) -> Iterator[None]:
    """Let this process and its children find the job's libraries first, during the block. Installs
    them if needed. Raises `JobError`."""
    folder = installed(spec, local_file, tell or _print)
    _warn_of_loaded(folder)
    before = [*sys.path]
    site.addsitedir(str(folder))  # it also follows .pth files
    added = [path for path in sys.path if path not in before]
    sys.path[:] = [*added, *before]
    paths = {"PYTHONPATH": str(folder), "PATH": str(folder / "bin")}
    for name, path in paths.items():
        paths[name] = os.pathsep.join(filter(None, (path, os.environ.get(name))))
    try:
        with variables.applied(paths):
            yield
    finally:
        sys.path[:] = [path for path in sys.path if path not in added]
        unload(name for name in list(sys.modules) if _is_from(folder, name))


def _is_from(folder: Path, module: str) -> bool:
    return (location_of(sys.modules[module]) or "").startswith(f"{folder}{os.sep}")


def installed(spec: JobSpec, local_file: LocalFile, tell: Tell) -> Path:
    """The folder with the job's libraries. If another process is installing them, this waits."""
    complete = cache_folder() / key_of(spec)
    try:
        if not complete.exists():
            with _locked(complete.with_suffix(".lock"), tell) as lock:
                if not complete.exists():
                    text = requirements.with_wheels_at(spec.requirements, local_file)
                    _build(text, complete, lock, tell)
            tell("")
    except OSError as error:
        raise JobError(
            f"the job's requirements can't be installed in {complete.parent}: {error}; make room "
            "there, or name another folder in XDG_CACHE_HOME"
        ) from error
    return complete / "site-packages"


@contextlib.contextmanager
def _locked(path: Path, tell: Tell) -> Iterator[int]:
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    with path.open("ab") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            tell("waiting for another process that installs them")
            fcntl.flock(file, fcntl.LOCK_EX)
        yield file.fileno()


def _build(text: str, complete: Path, lock: int, tell: Tell) -> None:
    building = complete.with_suffix(".building")
    shutil.rmtree(building, ignore_errors=True)
    target, listed = building / "site-packages", building / "requirements.txt"
    target.mkdir(parents=True)
    try:
        listed.write_text(text + "\n", encoding="utf-8")
        name, command = _installer()
        if name == "uv" and requirements.has_local_files(text):
            command.append("--refresh")  # it takes a wheel of a known name from its own cache
        tell(f"installing them with {name} into {complete}")
        _run(name, [*command, "--target", str(target), "-r", str(listed)], lock, tell)
        building.rename(complete)
    finally:
        shutil.rmtree(building, ignore_errors=True)


def _installer() -> tuple[str, list[str]]:
    folders = os.pathsep.join([str(Path(sys.executable).parent), *os.get_exec_path()])
    if uv := shutil.which("uv", path=folders):
        return "uv", [uv, "pip", "install", "--no-progress", "--python", sys.executable]
    if importlib.util.find_spec("pip"):
        quiet = "--disable-pip-version-check", "--no-input", "--progress-bar=off"
        return "pip", [sys.executable, "-P", "-u", "-m", "pip", "install", *quiet]
    raise JobError(
        f"the job has requirements, but {sys.executable} has no pip, and uv is not in the PATH: "
        "install one of them there"
    )


def _run(name: str, command: list[str], lock: int, tell: Tell) -> None:
    """The installer inherits the `lock`: if it outlives this process, nobody writes beside it."""
    last: deque[str] = deque(maxlen=ERROR_LINES)
    with subprocess.Popen(
        command,
        env={**os.environ, "PIP_ROOT_USER_ACTION": "ignore", "PIP_USER": "no", "NO_COLOR": "1"},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        pass_fds=[lock],
        errors="replace",
    ) as installer:
        for line in filter(None, map(str.strip, installer.stdout or ())):
            last.append(line)
            tell(line)
    if installer.returncode:
        said = "\n".join(f"  {line}" for line in last)
        raise JobError(
            f"{name} could not install the job's requirements (exit code {installer.returncode}); "
            f"correct them, or the settings of {name} on this machine. It said:\n{said}"
        )


def _warn_of_loaded(folder: Path) -> None:
    """A library that this process has imported already stays as it is."""
    for found in sorted(folder.glob("*.dist-info")):
        name, _, version = found.name.removesuffix(".dist-info").rpartition("-")
        loaded = getattr(sys.modules.get(name.lower()), "__version__", version)
        if str(loaded) != version:
            _print(f"warning: {name} {loaded} is loaded already, and is used instead of {version}")


def _print(line: str) -> None:
    if line:
        print(f"requirements: {line}", file=sys.stderr, flush=True)
