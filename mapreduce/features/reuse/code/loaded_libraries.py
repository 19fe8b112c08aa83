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
from collections.abc import Iterable, Iterator
from pathlib import Path
from types import ModuleType
from typing import NamedTuple

from mapreduce.engine.usercode.shipping.ownership import location_of
from mapreduce.features.reuse.code import files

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

    def versions(self) -> str:
        """Return the libraries and their versions, in the form of `Reads.libraries`."""
        # An import appends to `sys.modules`, so the search is repeated only after an import.
        if (modules := (len(sys.modules), next(reversed(sys.modules)))) != self._modules_seen:
            self._modules_seen = modules
            self._libraries |= {library.name: library for library in _loaded()}
        return _joined(self._libraries.values())

    def replaced(self) -> list[str]:
        """Return the libraries of `versions` whose installed version is not the loaded version."""
        for name, loaded in self._libraries.items():
            if loaded.version and any(files.stamp(p) != old for p, old in loaded.stamps.items()):
                installed = _find(name)
                is_same = installed.version == loaded.version
                self._libraries[name] = installed if is_same else loaded._replace(version="")
        return [name for name, library in self._libraries.items() if not library.version]


def installed_versions(names: Iterable[str]) -> str:
    """Return the versions that a new process would load, in the form of `Reads.libraries`."""
    return _joined(map(_find, names))


def note_for_forks() -> None:
    """Read the versions of the loaded libraries before forking, so that children need not."""
    list(_loaded())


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
_imported_ns: dict[str, int] = {}
_known: weakref.WeakKeyDictionary[ModuleType, _Library | None] = weakref.WeakKeyDictionary()


def _loaded() -> Iterator[_Library]:
    for name, module in sys.modules.copy().items():
        is_candidate = "." not in name and name not in sys.stdlib_module_names
        if is_candidate and name != "__main__" and issubclass(type(module), ModuleType):
            if module not in _known:
                _known[module] = _as_loaded(name, module)
            if library := _known[module]:
                yield library


def _as_loaded(name: str, module: ModuleType) -> _Library | None:
    """Return the library that contains a module, or None if the module is not installed.

    The version is "" if the library may have been replaced since the module was imported.
    """
    location = location_of(module) or ""
    place = location and (
        _INSTALLED.match(location) or _INSTALLED.match(os.path.realpath(location))
    )
    if not place:
        return None
    library = _read(place[1], place[2], is_namespace=not vars(module).get("__file__"))
    imported_ns = _imported_ns.get(name, _STARTED_NS)
    is_older = not any(files.has_changed_since(path, imported_ns) for path in library.stamps)
    is_confirmed = str(vars(module).get("__version__")) == library.version
    return library if is_older or is_confirmed else library._replace(version="")


def _find(name: str) -> _Library:
    for entry in map(str, sys.path):
        places = (_INSTALLED.match(f"{folder}/{name}") for folder in _spellings(entry))
        for place in filter(None, places):
            if place[2] == name and (path := Path(place[0])).exists():
                is_namespace = path.is_dir() and not any(path.glob("__init__.*"))
                return _read(place[1], name, is_namespace=is_namespace)
    return _Library(name, files.MISSING, {})


def _spellings(folder: str) -> tuple[str, str]:
    return files.absolute(folder), os.path.realpath(folder)


def _read(folder: str, name: str, *, is_namespace: bool) -> _Library:
    """Read the version of the library `name` in `folder`, or else digest the library's code."""
    stamps: dict[str, str] = {}
    versions = []
    for info in _metadata_folders(folder, name):
        if _provides(info, name):
            metadata = f"{info}/METADATA" if info.endswith(".dist-info") else f"{info}/PKG-INFO"
            stamps[metadata] = files.stamp(metadata)
            versions.append(_version(info, metadata))
            if not is_namespace:  # Only a namespace package belongs to several distributions.
                break
    if not versions:
        path = f"{folder}/{name}"
        return _Library(name, files.digest_of_code([path]), {path: files.stamp(path)})
    return _Library(name, ",".join(versions), stamps)


def _metadata_folders(folder: str, name: str) -> list[str]:
    """Return the metadata folders of all distributions, starting with those named like `name`."""
    entries: list[str] = []
    with contextlib.suppress(FileNotFoundError):
        entries = [entry for entry in os.listdir(folder) if entry.endswith("-info")]  # noqa: PTH208
    stem = name.partition(".")[0].strip("_").lower()
    entries.sort(key=lambda entry: (stem not in entry.lower(), entry))
    return [f"{folder}/{entry}" for entry in entries]


def _provides(info: str, name: str) -> bool:
    if top_level := _content(f"{info}/top_level.txt").split():
        return os.fsencode(name.partition(".")[0]) in top_level
    record = b"\n" + _content(f"{info}/RECORD")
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
