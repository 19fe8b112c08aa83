"""`depends_on`: the paths and values that a job declares, because reuse can't see them.

A path is checked twice: on the machine that submits the job, and where the job's tasks run.
"""

import glob
import hashlib
import os
from collections.abc import Iterable, Mapping
from pathlib import Path
from types import FunctionType, MethodType
from typing import Any

from mapreduce.engine.plan.specs import Dependency
from mapreduce.engine.usercode.file_use import files
from mapreduce.engine.usercode.fingerprints.prints import DECLARED
from mapreduce.engine.usercode.fingerprints.values import Digests
from mapreduce.errors import JobError


def current_dependencies(depends_on: Any) -> tuple[Dependency, ...]:
    """Return the current versions of `depends_on`, which is a single value, a list or a dict."""
    if not isinstance(depends_on, Mapping):
        listed = depends_on if isinstance(depends_on, list | tuple) else [depends_on]
        depends_on = {f"number {number}": value for number, value in enumerate(listed, 1)}
    return tuple(_dependency(str(name), value) for name, value in depends_on.items())


def _dependency(name: str, value: Any) -> Dependency:
    """Digest one declared dependency.

    A string is also treated as a path if it is absolute or matches a file. Of any other
    string only the digest is stored.
    """
    if not isinstance(value, str | os.PathLike):
        return Dependency(name, _digest(name, value))
    text = os.fsdecode(value)
    try:
        here = version(text) if text.isprintable() else ""
    except OSError:  # The job can still run, but no earlier result matches it.
        return Dependency(name, files.unknown_version())
    is_path = here or text.startswith("/") or not isinstance(value, str)
    path = str.__str__(text) if is_path and text.isprintable() else ""
    return Dependency(path or name, f"{_digest(name, text)} {here}", path)


def _digest(name: str, value: Any) -> str:
    if isinstance(value, FunctionType | MethodType):
        raise JobError(
            f"`depends_on` contains the function {value.__name__}: call it, and pass its result"
        )
    try:
        return Digests(_name_of).of("", value)
    except Exception as error:  # Digesting calls the object's methods, which may raise anything.
        raise JobError(
            f"{name} of depends_on can't be compared with an earlier run ({error}): give a path, "
            "or plain data such as a version"
        ) from error


def _name_of(code: Any) -> str:
    return f"{getattr(code, '__module__', '')}:{getattr(code, '__qualname__', code.__name__)}"


def version(path: str, folder: str = "") -> str:
    """Return one version for a file, folder tree or glob pattern, or "" if nothing matches."""
    tops, paths = matches(path, folder)
    located = [os.path.join(folder, file) for file in paths]  # noqa: PTH118
    is_small = sum(map(os.path.getsize, located)) <= files.COMPARED_BYTES
    versions = list(zip(paths, map(files.version if is_small else files.stamp, located)))
    return hashlib.sha256(ascii((tops, versions)).encode()).hexdigest()[:32] if tops else ""


def is_as_declared(dependency: Dependency, folder: str) -> bool:
    """Return whether a path has the version that the program saw when it created the job."""
    return dependency.version.partition(" ")[2] == version(dependency.path, folder)


def matches(path: str, folder: str) -> tuple[list[str], list[str]]:
    """Return what a path or glob pattern matches, and all files in these matches.

    Relative paths start in `folder`, and are returned as relative paths.
    """
    path = os.path.expanduser(path)  # noqa: PTH111 - it raises nothing
    exists = files.visible_status(Path(folder, path), follow_links=False) is not None
    tops = [path] if exists else glob.glob(path, root_dir=folder or None, recursive=True)  # noqa: PTH207
    return sorted(tops), sorted({file for top in tops for file in _files(top, folder)})


def _files(top: str, folder: str) -> list[str]:
    below = [top, *(top + log for log in files.LOGS)]
    if files.is_visible_folder(Path(folder, top)):
        pattern = f"{glob.escape(top)}/**"
        below = glob.glob(pattern, root_dir=folder or None, recursive=True, include_hidden=True)  # noqa: PTH207
    return [file for file in below if _has_data(Path(folder, file))]


def _has_data(file: Path) -> bool:
    """Return whether a path is a file, except one that merely reading a database creates."""
    if file.name.endswith(files.LOGS):
        return files.has_content(str(file))
    return files.is_visible_file(file) and not file.name.endswith("-shm")


def ingredients(dependencies: Iterable[Dependency]) -> dict[str, str]:
    """Return the versions of the declared paths that exist on this task's machine."""
    versions = ((dep.path, version(dep.path)) for dep in dependencies if dep.path)
    return {path + DECLARED: digest for path, digest in versions if digest}
