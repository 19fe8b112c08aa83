"""Keeps the top-level code of the user's modules from changing files that exist already.

What such code writes to an existing file is discarded. If the file stays open, as a log does, later
writes are appended to it. Code that would delete an existing file stops the job. The calls of
libraries are left alone, except for those of the standard library.
"""

import contextlib
import functools
import os
import pkgutil
import sys
import tempfile
import threading
import time
import weakref
from collections.abc import Callable, Iterator
from pathlib import Path
from types import FrameType, ModuleType
from typing import Any

from dynamo.system import lookup
from mapreduce.engine.usercode import frames
from mapreduce.engine.usercode.file_use import watching
from mapreduce.engine.usercode.stopping import stop

MAX_COPIED_BYTES = 16 << 20
"""A larger file that is opened for reading and writing is taken for a database, and not guarded."""

_WRAPPED = "builtins.open io.open tarfile.bltn_open bz2._builtin_open os.rename os.replace".split()  # noqa: SIM905
_CREATING = "os.mkdir", "sqlite3.connect"
_imports: dict[int, "_Import"] = {}
"""The outermost guarded import of each thread."""
_lock = threading.Lock()


@contextlib.contextmanager
def guarded() -> Iterator[None]:
    """Guard the existing files against this thread during the block."""
    if (thread := threading.get_ident()) in _imports:
        yield
        return
    for event in "open", "os.remove", "os.truncate", "shutil.rmtree", "mmap.__new__", *_CREATING:
        watching.listen(event, _listener(event))
    with _lock:
        for owner, name in () if _imports else _wrapped():
            setattr(owner, name, _Wrapper(owner, name))
        _imports[thread] = current = _Import()
    try:
        yield
    finally:
        with _lock:
            del _imports[thread]
            for owner, name in () if _imports else _wrapped():
                if type(wrapper := getattr(owner, name)) is _Wrapper:
                    setattr(owner, name, wrapper.__wrapped__)
        current.use_real_files()


def _wrapped() -> list[tuple[ModuleType, str]]:
    places = (name.partition(".") for name in _WRAPPED)
    return [(sys.modules[module], name) for module, _, name in places if module in sys.modules]


class _Import:
    """The files that one import has created, and those whose writes it discards."""

    def __init__(self) -> None:
        self._created: set[Path] = set()
        self._began = time.time()
        self._is_redirecting = False
        self._tree: Path | None = None
        """The folder that `shutil.rmtree` is deleting."""
        self._redirected: list[tuple[weakref.ref[Any], Path, int]] = []

    def _is_new(self, path: Path) -> bool:
        return not self._created.isdisjoint((path, *path.parents))

    def _may_remove(self, path: Path) -> bool:
        """Return whether a file is new, even if a library or a command has created it."""
        return self._is_new(path) or not lookup.exists(path) or path.stat().st_ctime > self._began

    def _is_guarded(self, path: Path) -> bool:
        return lookup.is_file(path) and not self._is_new(path)

    def open(
        self, original: Callable[..., Any], file: Any, mode: Any = "r", *rest: Any, **options: Any
    ) -> Any:
        """Open a temporary file in the place of a guarded file that would be written."""
        path = _path_of(file)
        is_plain = (
            "opener" not in options and isinstance(mode, str) and not {*mode}.isdisjoint("wa+")
        )
        if not (is_plain and path and self._is_guarded(path) and _users_frame()):
            return original(file, mode, *rest, **options)
        is_read = "+" in mode and "w" not in mode
        if is_read and path.stat().st_size > MAX_COPIED_BYTES:
            return original(file, mode, *rest, **options)

        def temporary(_: object, flags: int) -> int:
            with tempfile.TemporaryFile() as copy:
                if is_read:
                    copy.write(path.read_bytes())
                    copy.seek(0)
                return os.dup(copy.fileno())

        self._is_redirecting = True
        try:
            opened = original(file, mode, *rest, **options, opener=temporary)
        finally:
            self._is_redirecting = False
        flags = (os.O_RDWR if "+" in mode else os.O_WRONLY) | (0 if "r" in mode else os.O_APPEND)
        self._redirected.append((weakref.ref(opened), path, flags))
        return opened

    def rename(self, original: Callable[..., Any], src: Any, dst: Any, **folders: Any) -> None:
        """Drop a new file that would replace a guarded file, as in an atomic write."""
        source, target = _path_of(src), _path_of(dst)
        if source and target and not folders and _users_frame():
            if not self._may_remove(source):
                _refuse("move", source)
            if self._is_guarded(target):
                source.unlink()
                return
            self._created.add(target)
        original(src, dst, **folders)

    def hear(self, event: str, target: Any, *arguments: Any) -> None:
        """Handle an audit event, for the calls that no wrapper sees or can redirect."""
        if event == "mmap.__new__":  # Tasks must not write to the temporary file's memory map.
            self.use_real_files(target)
        if self._is_redirecting or not (path := _path_of(target)):
            return
        flags = arguments[1] if event == "open" else 0
        if event == "shutil.rmtree":
            self._tree = path
        elif event == "os.remove" and arguments[0] != -1:  # relative to a folder's descriptor
            if self._tree and not self._is_new(self._tree):
                _refuse("delete the files in", self._tree)
        elif (event in _CREATING or flags & os.O_CREAT) and not lookup.exists(path):
            self._created.add(path)
        elif event == "os.remove" and not self._may_remove(path):
            _refuse("delete", path)
        elif (event == "os.truncate" or flags & os.O_TRUNC) and self._is_guarded(path):
            _refuse("empty", path)

    def use_real_files(self, descriptor: int | None = None) -> None:
        """Let the temporary files that are still open, or one of them, become the real files."""
        for reference, path, flags in self._redirected:
            file = reference()
            if file is not None and not file.closed and descriptor in (None, file.fileno()):
                file.flush()
                with open(os.open(path, flags), "rb", buffering=0) as real:  # noqa: PTH123
                    real.seek(os.lseek(file.fileno(), 0, os.SEEK_CUR))
                    os.dup2(real.fileno(), file.fileno(), inheritable=False)


class _Wrapper:
    """Stands in for a function during guarded imports. A module may keep it for ever."""

    __wrapped__: Callable[..., Any]

    def __init__(self, owner: Any, name: str) -> None:
        functools.update_wrapper(self, getattr(owner, name))
        self._name = f"{owner.__name__}.{name}"

    def __call__(self, /, *arguments: Any, **options: Any) -> Any:
        if (current := _imports.get(threading.get_ident())) is None:
            return self.__wrapped__(*arguments, **options)
        method: Callable[..., Any] = current.open if self._name.endswith("open") else current.rename
        return method(self.__wrapped__, *arguments, **options)

    def __reduce__(self) -> tuple[Any, ...]:
        return pkgutil.resolve_name, (self._name,)


@functools.cache
def _listener(event: str) -> Callable[..., None]:
    return functools.partial(_hear, event)


def _hear(event: str, caller: FrameType, *arguments: Any) -> None:
    if current := _imports.get(threading.get_ident()):
        with contextlib.suppress(OSError):  # The audited call raises its own error.
            current.hear(event, *arguments)


def _path_of(file: object) -> Path | None:
    is_path = isinstance(file, str | bytes | os.PathLike)
    return Path(os.fsdecode(file)).absolute() if is_path else None  # type: ignore[arg-type]


def _users_frame() -> FrameType | None:
    """Return the user's frame that has made the current call, also through Python's code."""
    frame = sys._getframe()
    while frame.f_back and not frames.is_users_own(frame):
        package = str(frame.f_globals.get("__name__")).partition(".")[0]
        if "importlib" in package or not (package in sys.stdlib_module_names or _is_ours(frame)):
            return None
        frame = frame.f_back
    return frame


def _is_ours(frame: FrameType) -> bool:
    return frame.f_globals.get("__name__") in (__name__, watching.__name__)


def _refuse(action: str, path: Path) -> None:
    if frame := _users_frame():
        stop(
            f"line {frame.f_lineno} of {frame.f_code.co_filename} would {action} {path}, because "
            "each task process imports that module again: move the line into a function that your "
            "program calls, or pass modules_by_value=True"
        )
