"""Tells whether a new process would import the same libraries as this one has."""

import os
import sys
from pathlib import Path
from types import ModuleType

from mapreduce.usercode.shipping.ownership import is_own_file

_PYTHON = f"{Path(os.__file__).parent}/"


class Imported:
    """`began_ns` is a time of the file system's clock before this process imported anything."""

    def __init__(self, began_ns: int) -> None:
        self._began_ns = began_ns
        self._folders = {folder: _Listing(folder or ".", began_ns) for folder in sys.path}
        self._files: dict[str, str] = {}
        self._missed: set[str] = set()
        sys.meta_path.append(self)

    def find_spec(self, name: str, *_: object) -> None:
        """Called by Python for a module that no other finder has. A library remembers that."""
        self._missed.add(name)

    def is_current(self) -> bool:
        """Call it while no module of a job is loaded."""
        for name in sys.modules.keys() - self._files.keys():
            self._files[name] = _file_of(sys.modules[name])
        if any(map(self._has_changed, filter(None, self._files.values()))):
            return False
        return all(map(self._is_alike, self._folders.values()))

    def _is_alike(self, listing: "_Listing") -> bool:
        """The user's folders get new files all the time. Only those matter that would be imported
        in the place of a library, or of a module that was missing."""
        if not (names := listing.changes() - {"__pycache__"}):
            return True
        if not is_own_file(str(Path(listing.folder, "any.py").absolute())):
            return False
        modules = {name.partition(".")[0] for name in names}
        is_installed = any(name.endswith((".dist-info", ".egg-info")) for name in names)
        return not (is_installed or modules & self._missed or modules & sys.modules.keys())

    def _has_changed(self, file: str) -> bool:
        try:
            return os.stat(file).st_ctime_ns >= self._began_ns  # noqa: PTH116 - there are thousands
        except NotADirectoryError:  # it is in a zip
            return self._has_changed(str(Path(file).parent))
        except OSError:
            return os.path.isabs(file)  # noqa: PTH117 - some libraries make up a name


def _file_of(module: object) -> str:
    """Empty for a module of Python itself, whose upgrade shows in the listing of its library."""
    if not issubclass(type(module), ModuleType):
        return ""
    file = object.__getattribute__(module, "__dict__").get("__file__")  # loads no lazy module
    if not isinstance(file, str) or (file.startswith(_PYTHON) and "-packages/" not in file):
        return ""
    return file


class _Listing:
    """The names in a folder of the module path."""

    def __init__(self, folder: str, began_ns: int) -> None:
        self.folder = folder
        self._began_ns = began_ns
        self._inode = self._old_inode()
        self._names = self._read()

    def changes(self) -> set[str]:
        """The names that have come or gone since the last call."""
        if self._inode and self._inode == self._old_inode():
            return set()
        before, self._names = self._names, self._read()
        return {name for name, _ in before ^ self._names}

    def _old_inode(self) -> int:
        """0 unless the folder is as it was before this process began."""
        try:
            status = Path(self.folder).stat()
        except OSError:
            return 0
        return status.st_ino if status.st_ctime_ns < self._began_ns else 0

    def _read(self) -> set[tuple[str, int]]:
        """With their inodes, as the folder may be a link that now leads elsewhere."""
        try:
            with os.scandir(self.folder) as entries:
                return {(entry.name, entry.inode()) for entry in entries}
        except OSError:
            return set()
