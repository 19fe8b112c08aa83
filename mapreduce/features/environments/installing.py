"""Installs the requirements of a job with uv or pip, and makes them importable.

Installers run the code of packages, so this belongs in a task's process. The results are kept by
`mapreduce.features.environments.installations`.
"""

import compileall
import contextlib
import functools
import os
import shutil
import site
import subprocess
import sys
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from dynamo.system import lookup
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.processes.worker_limits import WorkerLimits
from mapreduce.engine.usercode.shipping.ownership import location_of, unload
from mapreduce.errors import JobError
from mapreduce.features.environments import installations, installers, requirements, variables
from mapreduce.features.environments.installations import LIBRARIES, Installation
from mapreduce.features.environments.installers import Installer

Tell = Callable[[str], None]
"""A callback that receives each line of installation progress, and "" at the end."""
LocalFile = Callable[[str], str | os.PathLike[str]]
"""A function that returns the local path of a job's side file, given its name."""
ERROR_LINES = 30
_IN_SANDBOX = (
    "The installer runs in that sandbox too, so it can't reach an index. Send the packages with "
    "the job: `pip download -r requirements.txt -d wheels`, and add the line `--find-links wheels` "
    "to requirements.txt"
)


@contextlib.contextmanager
def activated(spec: JobSpec, local_file: LocalFile, tell: Tell | None = None) -> Iterator[None]:
    """Install the job's requirements if needed, and make them importable during the block.

    They take precedence over other libraries, also in child processes. Raises `JobError`.
    """
    with contextlib.ExitStack() as stack:
        try:
            installation = Installation(installations.key_of(spec))
            stack.callback(installation.close)
            if not lookup.exists(installation.folder):
                _complete(installation, spec, local_file, tell or _print)
        except OSError as error:
            raise JobError(installations.cache_error(error)) from error
        with importable(installation.folder):
            yield


@contextlib.contextmanager
def importable(installed: Path) -> Iterator[None]:
    """Put a complete installation first on `sys.path`, PYTHONPATH and PATH during the block."""
    folder = installed / LIBRARIES
    _warn_of_loaded(folder)
    before = [*sys.path]
    site.addsitedir(str(folder))  # this also processes .pth files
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


def _complete(installation: Installation, spec: JobSpec, local_file: LocalFile, tell: Tell) -> None:
    """Build the installation, or wait for the process that does."""
    building = installation.folder.with_suffix(".building")
    tell_once = functools.cache(tell)
    with installation.turn_to_build(lambda: tell_once(installations.WAITING)) as lock:
        if lock is not None:
            shutil.rmtree(building, ignore_errors=True)
            try:
                installer = installers.for_machine(spec.requirements)
                arguments = _arguments(spec, local_file, building)
                if installer.name == "uv" and requirements.has_local_files(spec.requirements):
                    # Otherwise uv would use a cached wheel with the same name, whose content
                    # may differ. `--refresh` is no alternative, because it fails offline.
                    arguments.append("--reinstall")
                tell(f"installing them with {installer.name} into {installation.folder}")
                _run(installer, arguments, tell, [lock])
                building.rename(installation.folder)
            finally:
                shutil.rmtree(building, ignore_errors=True)
    tell("")


def in_sandbox(
    spec: JobSpec, local_file: LocalFile, folder: Path, tell: Tell, limits: WorkerLimits
) -> None:
    """Install into `folder`, in the sandbox of a worker with these `limits`. Raises `JobError`."""
    installer = installers.offline()
    arguments = _arguments(spec, local_file, folder)
    tell(f"installing them with {installer.name} in a sandbox")
    try:
        _run(installer, arguments, tell)
    except JobError as error:
        raise JobError(f"{error}\n{limits.closed}. {_IN_SANDBOX}") from None
    # Precompile, because tasks see this folder read-only and can't cache bytecode.
    compileall.compile_dir(folder / LIBRARIES, quiet=2)


def _arguments(spec: JobSpec, local_file: LocalFile, folder: Path) -> list[str]:
    """Write requirements.txt to `folder`, and return the arguments for installing there."""
    target = folder / LIBRARIES
    listed = folder / "requirements.txt"
    target.mkdir(parents=True)
    text = requirements.with_files_at(
        spec.requirements, lambda name: Path(local_file(name)).absolute()
    )
    listed.write_text(text + "\n", encoding="utf-8")
    return ["--target", str(target), "-r", str(listed)]


def _run(installer: Installer, arguments: list[str], tell: Tell, locks: Sequence[int] = ()) -> None:
    """Run the installer, and pass its output to `tell`. Raises `JobError` if it fails.

    The installer inherits `locks`, so no second installer starts if it outlives this process.
    """
    last: deque[str] = deque(maxlen=ERROR_LINES)
    fixed = {"PIP_ROOT_USER_ACTION": "ignore", "PIP_USER": "no", "NO_COLOR": "1"}
    with subprocess.Popen(
        [*installer.command, *arguments],
        env={**installer.variables, **os.environ, **fixed},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        pass_fds=locks,
        errors="replace",
    ) as process:
        for line in filter(None, map(str.strip, process.stdout or ())):
            last.append(line)
            tell(line)
    if process.returncode:
        name = installer.name
        output = "\n".join(f"  {line}" for line in last)
        raise JobError(
            f"{name} could not install the job's requirements (exit code {process.returncode}); "
            f"correct them, or the settings of {name} on this machine. It said:\n{output}"
        )


def _warn_of_loaded(folder: Path) -> None:
    """Warn of required libraries that this process has already imported in another version."""
    for info in sorted(folder.glob("*.dist-info")):
        name, _, version = info.name.removesuffix(".dist-info").rpartition("-")
        loaded = getattr(sys.modules.get(name.lower()), "__version__", version)
        if str(loaded) != version:
            _print(f"warning: {name} {loaded} is loaded already, and is used instead of {version}")


def _print(line: str) -> None:
    if line:
        print(f"requirements: {line}", file=sys.stderr, flush=True)
