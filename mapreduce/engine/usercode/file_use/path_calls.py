"""Intercepts the file paths that code tests or builds, to find the files it depends on.

Python has no audit event for `os.path.exists`, or for a file that a library opens in C. But
such a path nearly always passes through one of a few standard library functions, so these are
wrapped while a `per_process` function or an import runs. `sys.setprofile` would slow down all
code.
"""

import contextlib
import functools
import os
import pkgutil
import sys
import threading
from collections.abc import Callable, Collection, Iterator
from pathlib import PurePath
from types import FrameType, FunctionType, MethodType
from typing import Any, Literal

Use = Literal["tested", "built", "loaded"]
Listener = Callable[[FrameType, str, Use], None]
"""A callback that receives the calling frame, the path, and how the path was used."""

_FUNCTIONS: dict[str, Use] = {
    "os.access": "tested",
    "os.lstat": "tested",
    "os.readlink": "tested",
    "os.stat": "tested",
    "os.path.abspath": "built",
    "os.path.join": "built",
    "pathlib.PurePath.__str__": "built",
    # pyarrow and Polars call `expanduser` on the file, folder or pattern that they will read.
    "os.path.expanduser": "loaded",
}
"""The wrapped functions. The path is the argument of "tested" functions, otherwise the result."""
_OWNERS = {"os": os, "os.path": os.path, "pathlib.PurePath": PurePath}
"""The objects whose attributes are wrapped. Importing them by name would re-enter `heard_by`."""

_listeners: dict[str, list[Listener]] = {name: [] for name in _FUNCTIONS}
_lock = threading.Lock()
_telling: set[int] = set()
"""The threads that are inside a listener. Their path calls are ignored to avoid recursion."""


@contextlib.contextmanager
def heard_by(listener: Listener, functions: Collection[str] = _FUNCTIONS) -> Iterator[None]:
    """Report every thread's calls of these path functions to `listener` during the block."""
    with _lock:
        for name in functions:
            if not _listeners[name]:
                _wrap(name)
            _listeners[name].append(listener)
    try:
        yield
    finally:
        with _lock:
            for name in functions:
                _listeners[name].remove(listener)
                if not _listeners[name]:
                    _unwrap(name)


def _wrap(name: str) -> None:
    place, _, attribute = name.rpartition(".")
    owner = _OWNERS[place]
    setattr(owner, attribute, _Wrapper(name, getattr(owner, attribute)))


def _unwrap(name: str) -> None:
    """Restore the original function, unless a library has replaced the wrapper meanwhile."""
    place, _, attribute = name.rpartition(".")
    if type(wrapper := getattr(_OWNERS[place], attribute)) is _Wrapper:
        setattr(_OWNERS[place], attribute, wrapper.__wrapped__)


class _Wrapper:
    """A wrapper that reports the calls of a path function, and otherwise imitates it exactly.

    A module that is imported meanwhile may keep the wrapper for ever. `shutil` looks it up in
    `os.supports_fd`, and torch checks the classes of its globals.
    """

    def __init__(self, name: str, function: Callable[..., Any]) -> None:
        functools.update_wrapper(self, function)
        self._name = name
        self._function = function

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        if _FUNCTIONS[self._name] == "tested":
            _tell(args[0] if args else kwargs.get("path"), self._name)
            return self._function(*args, **kwargs)
        _tell(path := self._function(*args, **kwargs), self._name)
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


def _tell(path: Any, function: str) -> None:
    if not _listeners[function] or (thread := threading.get_ident()) in _telling:
        return
    _telling.add(thread)
    try:
        for listener in _listeners[function].copy():
            listener(sys._getframe(2), os.fsdecode(path), _FUNCTIONS[function])
    except (OSError, TypeError, ValueError):
        pass  # the argument is a descriptor or invalid, which the wrapped function handles
    finally:
        _telling.remove(thread)
