"""The versions of the installed libraries that a process has loaded.

Every task reports them, so this module reads the metadata files itself: importing and querying
`importlib.metadata` would take longer than a small job.

A *library* here is a file or folder directly below site-packages, such as `sklearn` or `six.py`.
It includes the copies of other projects that it contains.
"""

import contextlib
import hashlib
import os
import re
import sys
import time
import weakref
from collections.abc import Iterable
from importlib.machinery import PathFinder
from pathlib import Path
from types import ModuleType
from typing import NamedTuple

from dynamo.system import lookup
from mapreduce.engine.usercode.file_use import files
from mapreduce.engine.usercode.shipping.ownership import location_of

_INSTALLED = re.compile(r"(.*/(?:site|dist)-packages)/([^/]+)")
_VERSION = re.compile(rb"^Version: *(\S+)", re.MULTILINE)
_HEADER_BYTES = 4096


class _Library(NamedTuple):
    name: str
    version: str
    stamps: dict[str, str]
    """The stamps of the files from which the version was read. An installer replaces them."""


class LoadedLibraries:
    """Tracks the libraries in this process while one run's code is loaded."""

    def __init__(self) -> None:
        self._modules_seen: tuple[int, str] | None = None
        self._libraries: dict[str, _Library] = {}
        with contextlib.suppress(OSError):  # `versions` searches again, and raises the error.
            self._search()

    def versions(self) -> tuple[str, list[str]]:
        """Return the value of `Reads.libraries`, and the libraries replaced since their import."""
        self._search()
        for name, loaded in self._libraries.items():
            if any(files.stamp(path) != old for path, old in loaded.stamps.items()):
                self._libraries[name] = _after_installing(loaded)
        replaced = [name for name, library in self._libraries.items() if not library.version]
        return _joined(self._libraries.values()), replaced

    def _search(self) -> None:
        # An import appends to `sys.modules`, so the search is repeated only after an import.
        if (modules := (len(sys.modules), next(reversed(sys.modules)))) == self._modules_seen:
            return
        for library in _loaded():
            if library.name not in self._libraries:
                is_known = bool(library.version)
                self._libraries[library.name] = library if is_known else _after_installing(library)
        self._modules_seen = modules


def installed_versions(names: Iterable[str]) -> str:
    """Return the versions that a task would load now, in the form of `Reads.libraries`."""
    installed = {name: _find(name) for name in names}
    if not all(installed.values()):  # Inline tasks still use what this process has loaded.
        for library in _loaded():
            if library.name in installed and not installed[library.name]:
                installed[library.name] = _after_installing(library)
    return _joined(filter(None, installed.values()))


def note_for_forks() -> None:
    """Read the versions of the loaded libraries before forking, so that children need not."""
    with contextlib.suppress(OSError):  # The children try again.
        _loaded()


def hear_of_import(_caller: object, module: str, *_: object) -> None:
    """Note the time of the audit event "import", which precedes the loading of a module."""
    if "." not in module:
        _imported_ns[module] = time.time_ns()


def _process_start_ns() -> int:
    if sys.platform != "linux":
        import psutil

        return int(psutil.Process().create_time() * 1e9)
    try:
        ticks = int(Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split()[19])
    except OSError:  # A sandbox may lack /proc. Its processes import this module first.
        return time.time_ns()
    # Round up, so that a library installed just before the start does not seem newer.
    since_boot_ns = (ticks + 1) * 10**9 // os.sysconf("SC_CLK_TCK")
    return time.time_ns() - time.clock_gettime_ns(time.CLOCK_BOOTTIME) + since_boot_ns


_STARTED_NS = _process_start_ns()
"""When the interpreter started. A fork inherits this time, as it inherits the libraries."""
_searched_ns = _STARTED_NS
"""When `_loaded` last searched. A module that is not `_known` was imported later."""
_imported_ns: dict[str, int] = {}
_known: weakref.WeakKeyDictionary[ModuleType, _Library | None] = weakref.WeakKeyDictionary()


def _loaded() -> list[_Library]:
    global _searched_ns
    now_ns = time.time_ns()
    libraries = []
    for name, module in sys.modules.copy().items():
        if "." in name or name in sys.stdlib_module_names or name == "__main__":
            continue
        if issubclass(type(module), ModuleType):
            if module not in _known:
                _known[module] = _as_loaded(name, module)
            libraries.append(_known[module])
    _searched_ns = now_ns
    return list(filter(None, libraries))


def _as_loaded(name: str, module: ModuleType) -> _Library | None:
    """Return the library that contains a module, or None if the module is not installed.

    The version is "" if the library may have been replaced since the module was imported.
    """
    # A subclass may be a lazy module, which any attribute access would import, even `vars`.
    space = object.__getattribute__(module, "__dict__")
    if type(module) is ModuleType:
        location = location_of(module)
    else:
        location = space.get("__file__") or getattr(PathFinder.find_spec(name), "origin", None)
    place = _place_of(location) if location else None
    if not place:
        return None
    library = _read(place[1], place[2], is_namespace=not space.get("__file__"))
    imported_ns = max(_imported_ns.get(name, 0), _searched_ns)
    is_older = not any(files.has_changed_since(path, imported_ns) for path in library.stamps)
    is_confirmed = str(space.get("__version__")) == library.version
    return library if is_older or is_confirmed else library._replace(version="")


def _after_installing(loaded: _Library) -> _Library:
    """Return a loaded library whose files may have been replaced, with "" for a mixed version.

    If another version is installed now, later imports of submodules load that version.
    """
    installed = _find(loaded.name)
    if installed is None:
        return _Library(loaded.name, loaded.version or f"unknown-{_STARTED_NS}", {})
    return installed if installed.version == loaded.version else _Library(loaded.name, "", {})


def _find(name: str) -> _Library | None:
    """Return the library that an import would find, if any."""
    for entry in map(str, sys.path):
        if files.visible_status(path := os.path.join(entry, name)):  # noqa: PTH118
            place = _place_of(path)
            if place and place[2] == name:
                is_namespace = lookup.is_dir(path) and not any(Path(path).glob("__init__.*"))
                return _read(place[1], name, is_namespace=is_namespace)
    return None


def _place_of(path: str) -> re.Match[str] | None:
    """Match the site-packages folder that contains `path`, and the entry in that folder."""
    return _INSTALLED.match(files.absolute(path)) or _INSTALLED.match(os.path.realpath(path))


def _read(folder: str, name: str, *, is_namespace: bool) -> _Library:
    """Read the version of the library `name` in `folder`, or else digest the library's code.

    If `folder` is inside a zip archive, the archive is digested.
    """
    stamps: dict[str, str] = {}
    versions = []
    for info in _metadata_folders(folder, name):
        if _provides(info, name):
            metadata = f"{info}/METADATA" if info.endswith(".dist-info") else f"{info}/PKG-INFO"
            stamps[metadata] = files.stamp(metadata)
            versions.append(_version(info, metadata))
            if not is_namespace:  # Only a namespace package belongs to several distributions.
                break
    if versions:
        return _Library(name, ",".join(versions), stamps)
    path = f"{folder}/{name}"
    if archive := next(filter(lookup.is_file, map(str, Path(path).parents)), None):
        return _Library(name, files.version(archive), {archive: files.stamp(archive)})
    return _Library(name, files.digest_of_code([path]), {path: files.stamp(path)})


def _metadata_folders(folder: str, name: str) -> list[str]:
    """Return the metadata folders of all distributions, starting with those named like `name`."""
    entries: list[str] = []
    with contextlib.suppress(FileNotFoundError, NotADirectoryError):
        entries = [entry for entry in os.listdir(folder) if entry.endswith("-info")]  # noqa: PTH208
    stem = name.partition(".")[0].strip("_").lower()
    entries.sort(key=lambda entry: (stem not in entry.lower(), entry))
    return [f"{folder}/{entry}" for entry in entries]


def _provides(info: str, name: str) -> bool:
    try:
        if top_level := _content(f"{info}/top_level.txt").split():
            return os.fsencode(name.partition(".")[0]) in top_level
        record = b"\n" + _content(f"{info}/RECORD")
    except PermissionError:  # If no readable distribution provides the library, it is digested.
        return False
    return any(os.fsencode(f"\n{name}{end}") in record for end in "/,")


def _version(info: str, metadata: str) -> str:
    """Return a distribution's version, plus a digest of its files if it came from a URL."""
    match = _VERSION.search(_content(metadata, _HEADER_BYTES))
    version = match[1].decode(errors="replace") if match else ""
    if version and not _content(f"{info}/direct_url.json"):
        return version
    # Scripts are left out, because they contain the path of the environment's Python.
    lines = (line for line in _content(f"{info}/RECORD").splitlines() if b",sha" in line)
    own = sorted(line for line in lines if not line.startswith(b"..") and b"-info/" not in line)
    return f"{version}+{hashlib.sha256(b''.join(own)).hexdigest()[:12]}"


def _content(path: str, size_bytes: int = -1) -> bytes:
    try:
        with open(path, "rb", buffering=0) as file:  # noqa: PTH123 - `Path` is three times slower
            return file.read(size_bytes)
    except (FileNotFoundError, NotADirectoryError):
        return b""


def _joined(libraries: Iterable[_Library]) -> str:
    return "/".join(sorted(f"{library.name}={library.version}" for library in libraries))
