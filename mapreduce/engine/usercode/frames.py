"""Tells whose work a stack frame does: the user's or the engine's.

Features that observe a task, such as the profiler, see only frames. They ask this module, so that
none of them depends on how the engine's files are laid out.
"""

import functools
import traceback
from collections.abc import Iterator
from pathlib import Path
from types import CodeType, FrameType
from typing import Literal

from mapreduce.engine.usercode.shipping.ownership import is_own_file

_ROOT = Path(__file__).parents[3]


def _paths(*names: str) -> tuple[str, ...]:
    return tuple(f"{_ROOT}/{name}" for name in names)


PACKAGES = _paths("mapreduce/", "dynamo/")
_STORE_PACKAGE = _paths("dynamo/")
CALLERS = _paths(
    "mapreduce/api/", "mapreduce/dataset/", "mapreduce/hadoop/", "mapreduce/engine/usercode/"
)
"""The packages that call the user's functions, which may be library functions like `numpy.load`."""
_PLUMBING_FOLDERS = "shipping executables settings file_use own_modules fingerprints kept"
PLUMBING = _paths(*(f"mapreduce/engine/usercode/{name}/" for name in _PLUMBING_FOLDERS.split()))
"""The subpackages of `CALLERS` that open files for the engine rather than for the user."""
DATA_PATH = _paths(
    "mapreduce/data/", "mapreduce/engine/shuffle/", "mapreduce/engine/tasks/", "mapreduce/executor/"
)
"""The packages that read, shuffle and write records."""
PER_PROCESS, AWAITING = _paths(
    "mapreduce/engine/usercode/isolation/per_process.py", "mapreduce/engine/usercode/awaiting.py"
)
_TASK_RESOURCES = PER_PROCESS, *_paths("mapreduce/engine/usercode/task_context.py")
_WRAPPERS = _paths("mapreduce/engine/usercode/own_modules/file_guard.py")
"""The modules that, like a library, open files for their callers."""
_NOT_FOR_DATA = ("importlib", "zipimport", "/linecache.py", "/pkgutil.py", "/fsspec/asyn.py")
"""Library modules that open source files or server settings, rather than the user's data."""
_FOR_PACKAGE_DATA = ("/importlib/resources/", "/importlib_resources/")
"""The exceptions to `_NOT_FOR_DATA`."""


def is_for_user(frame: FrameType) -> bool:
    """Return whether a file opened in this frame is opened on the user's behalf.

    A library frame is attributed to its caller, or to the user in a library's own thread.
    """
    for code in _codes_of(frame):
        owner = _owner(code.co_filename)
        # `pkgutil.get_data` and the loaders' `get_data` serve their caller, which may be an import.
        if owner == "user" or (owner and code.co_name != "get_data"):
            return owner == "user"
    return True


def is_users_own(frame: FrameType) -> bool:
    """Return whether the frame runs code that the user has written."""
    file = frame.f_code.co_filename
    return not file.startswith(PACKAGES) and _owner(file) == "user"


def is_in_per_process(frame: FrameType) -> bool:
    """Return whether the frame runs inside a `per_process` function."""
    return any(code.co_filename == PER_PROCESS for code in _codes_of(frame))


def is_from_task_resource(error: BaseException) -> bool:
    """Return True if an error came from a `per_process` function or from the task's context.

    The context fetches side files and writes named outputs, so it fails if a disk is full.
    """
    stack = traceback.walk_tb(error.__traceback__)
    return any(frame.f_code.co_filename in _TASK_RESOURCES for frame, _ in stack)


def is_from_engine_call(error: BaseException) -> bool:
    """Return whether the engine, rather than user code, made the store call that raised `error`.

    The innermost caller decides, because user code also calls the engine. For example, the engine
    fetches pieces while a reducer iterates over its values.
    """
    files = [frame.f_code.co_filename for frame, _ in traceback.walk_tb(error.__traceback__)]
    in_store = (depth for depth, file in enumerate(files) if file.startswith(_STORE_PACKAGE))
    outer = files[: max(in_store, default=None)]  # Deeper frames only carry out the call.
    callers = (file for file in reversed(outer) if not file.startswith(_STORE_PACKAGE))
    return next(filter(None, map(_owner, callers)), "user") == "engine"


def moves_records(file: str) -> bool:
    """Return whether time in this source file is engine time, even if user code called it."""
    return file.startswith(DATA_PATH)


def awaits_user(file: str, function: str) -> bool:
    """Return whether a task waits in this function for the user's async functions."""
    return file == AWAITING and function in ("start", "take")


def _codes_of(frame: FrameType | None) -> Iterator[CodeType]:
    """Yield the code objects of a frame and of its callers, innermost first."""
    while frame is not None:
        yield frame.f_code
        frame = frame.f_back


@functools.cache
def _owner(file: str) -> Literal["user", "engine", ""]:
    """Return on whose behalf a source file runs, or "" for a library, which serves its caller."""
    if file.startswith(_WRAPPERS):
        return ""
    if file.startswith(PACKAGES):
        return "user" if file.startswith(CALLERS) and not file.startswith(PLUMBING) else "engine"
    if not file.startswith("<frozen ") and is_own_file(file):
        return "user"
    if any(library in file for library in _FOR_PACKAGE_DATA):
        return ""
    return "engine" if any(library in file for library in _NOT_FOR_DATA) else ""
