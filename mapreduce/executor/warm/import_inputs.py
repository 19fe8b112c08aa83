"""The variables and files that libraries have used during their import, which happens only once.

A task may write `os.environ["KERAS_BACKEND"] = "jax"` and then `import keras`. That must neither
decide for later runs, nor come too late because of an earlier one.
"""

import contextlib
import os
import sys
from collections.abc import Iterator
from typing import Any

from mapreduce.executor.warm import path_calls
from mapreduce.executor.warm.import_spans import is_in_library
from mapreduce.reuse.code import files, watching
from mapreduce.usercode.isolation.taskcode import LoadedOnce


class ImportInputs:
    """Create it before any code of the user runs."""

    def __init__(self) -> None:
        self.variables: dict[bytes, bytes] = {}
        """Those that the imports have set."""
        self.doubt = ""
        """Why the imports of this run don't fit another, in words for the user."""
        self.is_too_late = False
        """True if this run has changed a variable that an import of an earlier one has read."""
        self._original = dict(os.environb)
        self._read: dict[bytes, bytes | None] = {}
        self._read_earlier: dict[bytes, bytes | None] = {}
        self._stamps: dict[str, str] = {}
        self._listings: dict[str, str] = {}
        self._found: dict[str, bool] = {}
        """For each path that an import has looked for, whether it was there."""
        watching.listen("open", self._note_file)
        watching.listen("os.listdir", self._note_listing)
        watching.listen("os.scandir", self._note_listing)
        watching.listen("os.putenv", self._note_change)
        watching.listen("os.unsetenv", self._note_change)
        # Reading has no audit event, but each name passes this function.
        encode = os.environ.encodekey
        vars(os.environ)["encodekey"] = lambda name: self._note_reading(encode(name))

    def begin_run(self) -> bool:
        """Returns True if the files are unchanged."""
        self.doubt, self._read_earlier = "", self._read.copy()
        os.environb.update(self.variables)  # isolation has removed them
        return (
            all(files.stamp(path) == stamp for path, stamp in self._stamps.items())
            and all(files.version(path) == names for path, names in self._listings.items())
            and all(_exists(path) == was_there for path, was_there in self._found.items())
        )

    @contextlib.contextmanager
    def noting_searches(self) -> Iterator[None]:
        """Note the paths that libraries test during the block, such as `matplotlibrc`. Their state
        at its end counts, since an import may create its own folders."""
        paths: list[str] = []

        def note(_caller: object, path: str, _use: object) -> None:
            if is_in_library():
                paths.append(files.absolute(path))

        with path_calls.heard_by(note, ["os.stat"]):
            yield
        for path in set(paths):
            with contextlib.suppress(OSError, ValueError):  # no path at all
                if _is_setting(path):
                    self._found.setdefault(path, _exists(path))

    def _note_listing(self, _caller: object, path: Any) -> None:
        if not is_in_library():
            return
        with contextlib.suppress(OSError, TypeError, ValueError):  # a descriptor, or no path at all
            folder = files.absolute(os.fsdecode(path or "."))
            if folder not in self._listings and _is_setting(folder):
                self._listings[folder] = ""  # `version` lists it too
                self._listings[folder] = files.version(folder)

    def _note_reading(self, name: Any) -> Any:
        if is_in_library():
            self._read.setdefault(name, value := os.environb.get(name))
            if not self._is_usual(name, value):
                self.doubt = f"a task has set {os.fsdecode(name)} for the import of a library"
        return name

    def _note_change(self, _caller: object, name: bytes, value: bytes | None = None) -> None:
        if is_in_library():
            self.variables.pop(name, None)  # numpy sets one only while it loads its C code
            if value is not None:
                self.variables[name] = value
        elif self._read_earlier.get(name, value) != value and not self._is_usual(name, value):
            self.is_too_late = True  # the user's code may catch the error
            raise LoadedOnce(f"a library has read {os.fsdecode(name)} for an earlier action")

    def _is_usual(self, name: bytes, value: bytes | None) -> bool:
        """True for the value of the program, or of a library's import."""
        original = self._original.get(name)
        return value in (original, self.variables.get(name, original))

    def _note_file(self, _caller: object, path: Any, _mode: object, flags: int) -> None:
        if not is_in_library():
            return
        with contextlib.suppress(OSError, TypeError, ValueError):  # a descriptor, or no path at all
            if (name := os.fsdecode(path)).endswith((".py", ".pyc")):
                return
            if files.is_data(whole := files.absolute(name)) and not watching.is_written(
                name, flags
            ):
                self._stamps.setdefault(whole, files.stamp(whole))


def _is_setting(path: str) -> bool:
    """False for modules and the folders of `sys.path`, which each action changes."""
    is_code = path.endswith((".py", ".pyc")) or path in map(files.absolute, sys.path)
    return not is_code and files.is_data(path)


def _exists(path: str) -> bool:
    return files.stamp(path) != files.MISSING
