"""Where functions and classes come from: the user or a library, which module, and which file."""

import functools
import linecache
import re
import sys
from collections.abc import Iterator
from importlib.machinery import EXTENSION_SUFFIXES, all_suffixes
from pathlib import Path
from types import BuiltinFunctionType, FunctionType
from typing import Any

from mapreduce.api import Input, Step
from mapreduce.engine.usercode.file_use import files
from mapreduce.engine.usercode.fingerprints import statements
from mapreduce.engine.usercode.fingerprints.parts import names_in
from mapreduce.engine.usercode.shipping.imports import location_of_name, with_packages
from mapreduce.engine.usercode.shipping.loading import MODULE, SentModule
from mapreduce.engine.usercode.shipping.ownership import is_own, is_own_file, location_of

Namespace = dict[str, Any]
"""The global names of a module."""

_HEAP_TYPE = 1 << 9
"""The flag of classes that were created at run time."""
_OF_IPYTHON = re.compile(r"exit|quit|get_ipython|In|Out|_[dio]h|_{1,3}|_i{1,3}|_i?\d+")
"""Matches the globals in which IPython keeps its shell, and the history of cells and results."""


class Module:
    """One of the user's modules. `job` is the name of the job's variable in the job file."""

    def __init__(self, space: Namespace, job: str | None) -> None:
        self.space = space
        self.name = str(space.get("__name__"))
        self.package = str(space.get("__package__") or "")
        file = _file_of(space)
        self.path = file if file and space["__spec__"].loader is not None else ""
        self.is_compiled = file.endswith(tuple(EXTENSION_SUFFIXES))
        self.source = statements.read(_source_of(space, file), self.package)
        """The parsed source. It is empty for the main program and for modules sent in a pickle."""
        self.is_imported = bool(file)
        """Whether code other than the module's own functions can access its globals."""
        self.imports = {name for stmt in self.source.statements for name in stmt.mentions.imports}
        defined = {name for stmt in self.source.statements for name in stmt.defines}
        self.names = names_in([*space, *defined])
        self.submodules = {
            name
            for name in space.keys() - defined
            if "__path__" in space and sys.modules.get(f"{self.name}.{name}", self) is space[name]
        }
        """The attributes that a package has only because these submodules were imported.

        A program may have imported far more submodules than its job needs.
        """
        self.job_names = {name for name in self.names if file and _is_of_job(space.get(name))}
        """The globals that define the job. A stage fingerprints only its own part of them."""
        self.job_names.update([job] if job and self.name == MODULE else [])
        is_notebook = not file and "get_ipython" in space
        self.shell_names = set(filter(_OF_IPYTHON.fullmatch, self.names if is_notebook else ()))
        """A notebook's globals that change with every cell. They count only if code names them."""


class Modules:
    """The user's modules, each read once for all stages."""

    def __init__(self, job: str | None = None) -> None:
        self._job = job
        self._modules: dict[int, Module] = {}
        self.location = functools.cache(_location)

    def of(self, space: Namespace) -> Module:
        if id(space) not in self._modules:
            self._modules[id(space)] = Module(space, self._job)
        return self._modules[id(space)]


def _is_of_job(value: Any) -> bool:
    """Return whether a value is a job, dataset, step or input, or a list of steps or inputs."""
    # `Job` and `Dataset` are matched by name, because this layer must not import them.
    kind = type(value)
    if kind in (list, tuple):
        return bool(value) and all(type(item) in (Step, Input) for item in value)
    is_ours = str(kind.__module__).startswith("mapreduce.")
    return kind in (Step, Input) or (is_ours and kind.__name__ in ("Job", "Dataset"))


def _location(name: str) -> str | None:
    """Return the file or folder of a user module, without importing it.

    Return "" for a library module, and None if there is no such module.
    """
    package, _, last = name.rpartition(".")
    if not last.isidentifier() or name in ("__main__", MODULE):
        return None
    if sys.modules.get(name) is not None:
        return (location_of(sys.modules[name]) or name) if is_own(name) else ""
    if not package:
        location = location_of_name(name)
        return location and (location if is_own_file(location) else "")
    if not (folder := folder_of(_location(package))):
        return None
    stems = (f"{folder}/{last}/__init__", f"{folder}/{last}")
    paths = [*(stem + suffix for stem in stems for suffix in all_suffixes()), stems[1]]
    return next(filter(files.visible_status, paths), None)


def folder_of(location: str | None) -> str:
    """Return the folder of the package at `location`, or "" if it is not a package."""
    path = Path(location or "")
    if path.name.startswith("__init__."):
        return str(path.parent)
    return location if location and files.is_visible_folder(path) else ""


def loaded_with(module: Module) -> Iterator[Namespace]:
    """Yield the namespaces of the loaded user modules that `module` imports or belongs to."""
    names = (module.name, *module.imports) if module.source.statements else ()
    for name in sorted({prefix for full in names for prefix in with_packages(full)}):
        if name != "__main__" and sys.modules.get(name) is not None and is_own(name):
            yield vars(sys.modules[name])


def classes_of_program() -> Iterator[type]:
    """Yield the top-level classes of the main program, and of the modules sent in its pickle."""
    for name, module in sorted(sys.modules.copy().items()):
        if name == "__main__" or isinstance(module, SentModule):
            yield from classes_in(name)


def classes_in(module: str) -> Iterator[type]:
    """Yield the classes that a module defines at its top level, if the module is loaded."""
    for _, value in sorted(getattr(sys.modules.get(module), "__dict__", {}).items()):
        if issubclass(type(value), type) and value.__module__ == module:
            yield value


def has_importable_name(kind: type) -> bool:
    """Return whether a class's own name leads to it, as a pickle requires."""
    return getattr(sys.modules.get(kind.__module__), "__dict__", {}).get(kind.__qualname__) is kind


def is_replaced(kind: type) -> bool:
    """Return whether a class's name now means another class, as after a notebook cell is rerun."""
    names = getattr(sys.modules.get(kind.__module__), "__dict__", {})
    return names.get(kind.__qualname__, kind) is not kind


def is_users(space: Namespace) -> bool:
    """Return whether a namespace belongs to the user's code rather than to a library."""
    name = space.get("__name__") or ""
    return is_own(name) or vars(sys.modules[name]) is not space


def is_of_library(code: Any) -> bool:
    """Return whether a function or class can be found under its own name in a library."""
    if isinstance(code, type) and not code.__flags__ & _HEAP_TYPE:
        return code.__module__ not in sys.modules or not is_own(code.__module__)
    if is_own(str(code.__module__)):
        return False
    resolved: Any = sys.modules[code.__module__]
    for name in code.__qualname__.split("."):
        resolved = getattr(resolved, name, None)
    is_patched = isinstance(code, FunctionType) and is_users(code.__globals__)
    return getattr(resolved, "__func__", resolved) is code and not is_patched


def is_of_python(value: Any) -> bool:
    """Return whether a value is a function from the standard library."""
    is_function = type(value) in (FunctionType, BuiltinFunctionType)
    return is_function and value.__module__ in sys.stdlib_module_names


def space_of(kind: type) -> Namespace:
    """Return the globals of the module that defines a class.

    The methods' globals are preferred, because a pickled module is reachable only that way.
    """
    spaces = (attr.__globals__ for attr in vars(kind).values() if isinstance(attr, FunctionType))
    own = (space for space in spaces if space.get("__name__") == kind.__module__)
    module = sys.modules.get(kind.__module__)
    return next(own, vars(module) if module else {"__name__": kind.__module__})


def place(space: Namespace) -> str:
    """Return a readable name for a module that is the same in every folder and run."""
    name = str(space.get("__name__"))
    if name == "__main__":
        return "the main program"
    if name == MODULE:
        return Path(space.get("__file__", "job.py")).name
    return name.replace(".", "/") + ("/__init__.py" if "__path__" in space else ".py")


def _file_of(space: Namespace) -> str:
    """Return the file from which this process imported the module, or ""."""
    module = sys.modules.get(space.get("__name__") or "")
    has_run = module is not None and vars(module) is space and space["__name__"] != "__main__"
    has_run &= not isinstance(module, SentModule)
    return str(space.get("__file__") or "") if has_run and space.get("__spec__") else ""


def _source_of(space: Namespace, file: str) -> bytes:
    """Return the module's source code, or b"" if it has none."""
    if not file:
        return b""
    if space["__spec__"].loader is None:  # The job file was sent as source, and is not on disk.
        # Two extra lines disable any encoding declaration, since the text is now UTF-8.
        return ("#\n#\n" + "".join(linecache.getlines(file))).encode()
    if (imported := getattr(space["__spec__"].loader, "imported_source", None)) is not None:
        return bytes(imported)  # The file may have been edited since the program imported it.
    return Path(file).read_bytes() if file.endswith(".py") else b""
