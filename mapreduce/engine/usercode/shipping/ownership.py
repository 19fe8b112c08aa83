"""Tells the user's modules from those of installed packages."""

import contextlib
import functools
import os
import site
import sys
import sysconfig
import threading
import traceback
from collections.abc import Iterable, Set
from pathlib import Path
from types import CodeType, FrameType, ModuleType

_LOADING = "mapreduce.engine.usercode.shipping.loading"
"""The module that defines `SentModule`. Importing it would delay the first template process."""
_PACKAGES = ("mapreduce", "dynamo")
NO_LIBRARIES = sys.stdlib_module_names.union(_PACKAGES)
"""The top-level modules of Python and of this project, as opposed to third-party libraries."""
_INSTALLERS = ("site-packages", "dist-packages")
"""The names of folders into which pip, conda and apt install packages, in any environment."""


def is_own(name: str) -> bool:
    """Return whether a module is the user's own code rather than an installed package.

    A module that is not loaded here is treated as the user's, because it may belong to a
    program on another machine.
    """
    module = sys.modules.get(name)
    if module is None or name == "__main__" or type(module).__module__ == _LOADING:
        return True
    spec = getattr(module, "__spec__", None)
    is_source = spec is not None and spec.loader is None  # The job's source file has no loader.
    return is_source or is_own_file(location_of(module))


def location_of(module: ModuleType) -> str | None:
    """Return a module's file, or the folder of a package without `__init__.py`."""
    if file := getattr(module, "__file__", None):
        return str(file)
    with contextlib.suppress(KeyError):  # its parent package may have been removed
        return next(iter(getattr(module, "__path__", ())), None)
    return None


def forget_modules(known: Set[str]) -> set[str]:
    """Unload the user's modules that are not in `known`, and return their names."""
    return unload(name for name in sys.modules.keys() - known if is_own(name))


def unload(names: Iterable[str]) -> set[str]:
    """Remove modules from `sys.modules`, and return the names of those removed.

    Packages with compiled extensions are kept, because some can be loaded only once.
    """
    new = {name: sys.modules[name] for name in names}
    files = {name: getattr(module, "__file__", None) or "" for name, module in new.items()}
    compiled = {_package(name) for name, file in files.items() if file.endswith((".so", ".pyd"))}
    forgotten = {name for name in new if _package(name) not in compiled}
    for name in forgotten:
        del sys.modules[name]
    return forgotten


def _package(name: str) -> str:
    return name.partition(".")[0]


@functools.cache
def is_own_file(file: str | None, installed: frozenset[Path] | None = None) -> bool:
    """Return whether `file` is the user's own, rather than None or part of an installed package.

    Pass a fresh result of `installed_folders` as `installed` if the folders may have changed.
    """
    if file is None or (installed is None and file.startswith(_known_prefixes())):
        return False
    folders = _known_folders() if installed is None else installed
    paths = (Path(file), Path(file).resolve())
    return all(folders.isdisjoint(path.parents) for path in paths) and not any(
        folder in path.parts for path in paths for folder in _INSTALLERS
    )


def installed_folders() -> frozenset[Path]:
    """Return the folders of the standard library, of installed packages, and of this project."""
    return _resolved((*site.getsitepackages(), site.getusersitepackages()))


@functools.cache
def _resolved(site_folders: tuple[str, ...]) -> frozenset[Path]:
    names = [sysconfig.get_path(name) for name in ("stdlib", "platstdlib", "purelib", "platlib")]
    project = Path(__file__).parents[4]
    folders = [*map(Path, (*names, *site_folders)), *(project / name for name in _PACKAGES)]
    return frozenset(path for folder in folders for path in (folder, folder.resolve()))


_known_folders = functools.cache(installed_folders)


@functools.cache
def _known_prefixes() -> tuple[str, ...]:
    """Return the installed folders as string prefixes, to avoid slow path resolution."""
    return tuple(f"{folder}{os.sep}" for folder in _known_folders())


def has_own_thread() -> bool:
    """Return whether another thread is running user code.

    A pool's idle threads are not counted, because they wait inside the standard library.
    """
    current = threading.get_ident()
    tops = (frame for ident, frame in sys._current_frames().items() if ident != current)
    return any(map(runs_own_code, tops))


def runs_own_code(top: FrameType | None) -> bool:
    """Return whether the stack that ends with the frame `top` contains user code."""
    return top is not None and any(is_own_code(f.f_code) for f, _ in traceback.walk_stack(top))


def is_own_code(code: CodeType) -> bool:
    return not code.co_filename.startswith("<frozen ") and is_own_file(code.co_filename)
