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
from mapreduce.errors import JobError
from mapreduce.features.reuse.code import files, named
from mapreduce.features.reuse.code.values import Digests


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
    here = version(text) if text.isprintable() else ""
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


def version(path: str) -> str:
    """Return one version for a file, folder tree or glob pattern, or "" if nothing matches."""
    path = os.path.expanduser(path)  # noqa: PTH111 - it raises nothing
    tops = [path] if os.path.lexists(path) else glob.glob(path, recursive=True)  # noqa: PTH207
    paths = sorted({file for top in tops for file in _files(top)})
    is_small = sum(Path(file).stat().st_size for file in paths) <= files.COMPARED_BYTES
    versions = [(file, files.version(file) if is_small else files.stamp(file)) for file in paths]
    return hashlib.sha256(ascii((sorted(tops), versions)).encode()).hexdigest()[:32] if tops else ""


def _files(top: str) -> Iterable[str]:
    if not Path(top).is_dir():
        return named.with_logs(top) if Path(top).is_file() else ()
    below = glob.glob(f"{glob.escape(top)}/**", recursive=True, include_hidden=True)  # noqa: PTH207
    return filter(os.path.isfile, below)


def ingredients(dependencies: Iterable[Dependency]) -> dict[str, str]:
    """Return the versions of the declared paths that exist on this task's machine."""
    versions = ((dep.path, version(dep.path)) for dep in dependencies if dep.path)
    return {f"{path} of depends_on": digest for path, digest in versions if digest}
