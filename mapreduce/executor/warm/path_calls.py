"""Hears of the paths that code tests or builds.

Python has no audit event for `os.path.exists`, or for a file that a library opens in C. But such a
path nearly always passes one of a few functions of Python's library, so these are wrapped while a
`per_process` function runs. A profile function would hear them too, but slow down the whole load.
"""

import contextlib
import functools
import os
import pkgutil
import sys
import threading
from collections.abc import Callable, Iterator
from types import FunctionType, MethodType
from typing import Any, Literal

from mapreduce.reuse.code import watching

Use = Literal["tested", "built", "loaded"]
Listener = Callable[[str, Use], None]

_FUNCTIONS: dict[str, Use] = {
    "os.access": "tested",
    "os.lstat": "tested",
    "os.readlink": "tested",
    "os.stat": "tested",
    "os.path.abspath": "built",
    "os.path.join": "built",
    "pathlib.PurePath.__str__": "built",
    # pyarrow and Polars call it on the file, folder or pattern that they will read.
    "os.path.expanduser": "loaded",
}
"""A tested path is the function's argument; any other is its result."""

_listeners: list[Listener] = []
_lock = threading.Lock()
_unwrapping = contextlib.ExitStack()
_telling: set[int] = set()
"""The threads that are in a listener, which uses these functions too."""


@contextlib.contextmanager
def heard_by(listener: Listener) -> Iterator[None]:
    """Tell `listener` of the calls that any thread makes for the user during the block."""
    with _lock:
        if not _listeners:
            for name in _FUNCTIONS:
                _wrap(name)
        _listeners.append(listener)
    try:
        yield
    finally:
        with _lock:
            _listeners.remove(listener)
            if not _listeners:
                _unwrapping.close()


def _wrap(name: str) -> None:
    place, _, attribute = name.rpartition(".")
    owner = pkgutil.resolve_name(place)
    function = getattr(owner, attribute)
    setattr(owner, attribute, _Wrapper(name, function))
    _unwrapping.callback(setattr, owner, attribute, function)


class _Wrapper:
    """A module that is imported meanwhile may keep it for ever. So it passes for its function:
    `shutil` looks for it in `os.supports_fd`, and torch checks the classes of its globals."""

    def __init__(self, name: str, function: Callable[..., Any]) -> None:
        functools.update_wrapper(self, function)
        self._name, self._function = name, function

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        use = _FUNCTIONS[self._name]
        if use == "tested":
            _tell(args[0] if args else kwargs.get("path"), use)
            return self._function(*args, **kwargs)
        _tell(path := self._function(*args, **kwargs), use)
        return path

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        return type(self._function)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._function, name)

    def __get__(self, instance: object, owner: type | None = None) -> Any:
        is_method = instance is not None and isinstance(self._function, FunctionType)
        return MethodType(self, instance) if is_method else self

    def __eq__(self, other: object) -> bool:
        return other is self or other == self._function

    def __hash__(self) -> int:
        return hash(self._function)

    def __reduce__(self) -> tuple[Any, ...]:
        return pkgutil.resolve_name, (self._name,)


def _tell(path: Any, use: Use) -> None:
    if not _listeners or (thread := threading.get_ident()) in _telling:
        return
    _telling.add(thread)
    try:
        if watching.is_for_user(sys._getframe(2)):
            for listener in _listeners.copy():
                listener(os.fsdecode(path), use)
    except (OSError, TypeError, ValueError):
        pass  # it is a descriptor or no path at all, on which the function has its own view
    finally:
        _telling.remove(thread)
