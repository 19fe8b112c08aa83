"""Saving and restoring process-wide state, such as environment variables and signal handlers.

The state consists of the current folder, the environment, the umask, signal handlers and timers,
the standard streams, log handlers and warning filters, `sys.path` and `sys.argv`, the locale, the
decimal context, the recursion limit, the socket timeout and the event loop.
"""

import _signal  # type: ignore[import-not-found]
import copy
import decimal
import functools
import gc
import locale
import logging
import operator
import os
import signal
import socket
import sys
import threading
import time
import warnings
from collections.abc import Callable
from typing import Any, cast

_getsignal = _signal.getsignal
"""The raw form of `signal.getsignal`, whose conversion to enums makes it 20 times slower."""
_SIGNALS = [int(number) for number in signal.valid_signals()]
_TIMERS: dict[int, int] = {
    signal.SIGVTALRM: signal.ITIMER_VIRTUAL,
    signal.SIGPROF: signal.ITIMER_PROF,
}
"""The timer behind each signal. It is stopped before the handler goes, or the process would die."""
_LAST_RESORT = logging.lastResort or logging.NullHandler()
_OF_SYS = (
    *("path", "argv", "stdin", "stdout", "stderr"),
    *("excepthook", "displayhook", "breakpointhook"),
)

Changes = list[tuple[Callable[[], Any], Callable[[Any], object], Any, Any]]
"""For each changed setting: how to read and to write it, its old value and its new one."""


class ProcessState:
    """The state of this process when this object was created."""

    def __init__(self) -> None:
        self._saved = [(read, write, copy.copy(read())) for read, write in _SETTINGS]

    def restore(self) -> None:
        """Undo all changes made since this object was created."""
        for read, write, value in self._saved:
            if read() != value:
                write(value)

    def changes(self) -> Changes:
        """Return the settings changed since the snapshot, with one entry per changed variable."""
        (_, _, variables), *others = self._saved
        names = {name for name, _ in variables.items() ^ _environment.items()}
        saved = [*((*_variable(name), variables.get(name)) for name in names), *others]
        return [
            (read, write, old, copy.copy(read())) for read, write, old in saved if read() != old
        ]


def repeat(changes: Changes) -> bool:
    """Apply recorded changes again, and return whether that was possible.

    Nothing is applied if a setting has neither its old nor its new value. Loggers and warning
    filters are exempt, because they depend on which libraries were imported before.
    """
    exact = (change for change in changes if change[0] not in (_loggers, _filters))
    if any(read() not in values for read, _, *values in exact):
        return False
    for read, write, old, new in changes:
        write(_merged_filters(old, new) if read is _filters else new)
    return True


_environment: dict[bytes, bytes] = vars(os.environ)["_data"]
"""The raw bytes behind `os.environ`. Decoding them for a comparison is a hundred times slower."""


def _set_environment(variables: dict[bytes, bytes]) -> None:
    for name in _environment.keys() - variables.keys():
        del os.environb[name]
    os.environb.update(variables)
    time.tzset()


def _variable(name: bytes) -> tuple[Callable[[], Any], Callable[[Any], object]]:
    """Return a getter and a setter for an environment variable. The value None means unset."""

    def write(value: bytes | None) -> None:
        variables = _environment | {name: value}
        _set_environment({key: data for key, data in variables.items() if data is not None})

    return functools.partial(_environment.get, name), write


def _umask() -> int:
    mask = os.umask(0o077)
    os.umask(mask)
    return mask


def _handlers() -> list[Any]:
    return [*map(_getsignal, _SIGNALS)]


def _set_handlers(handlers: list[Any]) -> None:
    if threading.current_thread() is not threading.main_thread():
        return  # only the main thread can set handlers, so the task has set none
    for number, handler in zip(_SIGNALS, handlers, strict=True):
        if handler is not None and _getsignal(number) != handler:
            if number in _TIMERS:
                signal.setitimer(_TIMERS[number], 0)
            signal.signal(number, handler)


def _alarm() -> tuple[float, float]:
    """Return the time of the next alarm, or 0 if there is none, and the alarm's interval."""
    left_s, interval_s = signal.getitimer(signal.ITIMER_REAL)
    return left_s and time.monotonic() + left_s, interval_s


def _set_alarm(alarm: tuple[float, float]) -> None:
    """Restore the alarm timer, unless its time has already passed."""
    at, interval_s = alarm
    now = time.monotonic()
    if not at or at > now:
        signal.setitimer(signal.ITIMER_REAL, at and at - now, interval_s)


def _set_of_sys(values: tuple[Any, ...]) -> None:
    for name, value in zip(_OF_SYS, values, strict=True):
        setattr(sys, name, value)


def _filters() -> list[Any]:
    return cast("list[Any]", warnings.filters)


def _merged_filters(old: list[Any], new: list[Any]) -> list[Any]:
    """Apply the change from the warning filters `old` to `new` on top of the current filters."""
    others = [rule for rule in _filters() if rule not in old and rule not in new]
    place = next((index for index, rule in enumerate(new) if rule in old), len(new))
    rest = [rule for rule in new[place:] if rule in _filters() or rule not in old]
    return [*new[:place], *others, *rest]


def _set_filters(filters: list[Any]) -> None:
    warnings.resetwarnings()  # also forgets which warnings have been shown
    _filters()[:] = filters


def _set_decimals(reduced: Any) -> None:
    make, parts = reduced
    decimal.setcontext(make(*parts))


def _loggers() -> list[tuple[logging.Logger, list[logging.Handler], int]]:
    """Return each configured logger with its handlers and level."""
    loggers = (logging.root, *logging.root.manager.loggerDict.values())
    return [
        (logger, logger.handlers.copy(), logger.level)
        for logger in loggers
        if isinstance(logger, logging.Logger) and (logger.handlers or logger.level)
    ]


def _set_loggers(saved: list[tuple[logging.Logger, list[logging.Handler], int]]) -> None:
    """Restore the handlers. If each task added one, every message would be logged several times."""
    for logger, handlers, _ in _loggers():
        logger.handlers[:] = [h for h in handlers if type(h) is logging.NullHandler]
    for logger, handlers, level in saved:
        logger.handlers[:] = handlers
        logger.setLevel(level)


def _event_loop() -> tuple[Any, dict[str, Any], bool]:
    """Return asyncio's policy, its state for this thread, and whether the current loop is closed.

    Private attributes are used because the public functions would create a loop, and because
    importing asyncio takes longer than a small task.
    """
    policy = getattr(sys.modules.get("asyncio.events"), "_event_loop_policy", None)
    state = dict(vars(policy._local)) if policy and hasattr(policy, "_local") else {}
    loop = state.get("_loop")
    return policy, state, loop is not None and loop.is_closed()


def _set_event_loop(saved: tuple[Any, dict[str, Any], bool]) -> None:
    """Restore the current loop. A new one replaces it if a task has closed it."""
    policy, state, _ = saved
    vars(sys.modules["asyncio.events"])["_event_loop_policy"] = policy
    if hasattr(policy, "_local"):
        vars(policy._local).clear()
        vars(policy._local).update(state)
    if (loop := state.get("_loop")) and loop.is_closed():
        policy.set_event_loop(policy.new_event_loop())


_SETTINGS: tuple[tuple[Callable[[], Any], Callable[[Any], object]], ...] = (
    (lambda: _environment, _set_environment),
    (_umask, os.umask),
    (_handlers, _set_handlers),
    (_alarm, _set_alarm),
    (functools.partial(operator.attrgetter(*_OF_SYS), sys), _set_of_sys),
    (lambda: sys.path, lambda paths: sys.path.__setitem__(slice(None), paths)),
    (lambda: sys.argv, lambda values: sys.argv.__setitem__(slice(None), values)),
    (sys.getrecursionlimit, sys.setrecursionlimit),
    (sys.get_int_max_str_digits, sys.set_int_max_str_digits),
    (_filters, _set_filters),
    (lambda: locale.setlocale(locale.LC_ALL), lambda name: locale.setlocale(locale.LC_ALL, name)),
    (lambda: decimal.getcontext().__reduce__(), _set_decimals),
    (socket.getdefaulttimeout, socket.setdefaulttimeout),
    (gc.isenabled, lambda enabled: gc.enable() if enabled else gc.disable()),
    (gc.get_threshold, lambda thresholds: gc.set_threshold(*thresholds)),
    (_loggers, _set_loggers),
    (lambda: _LAST_RESORT.level, _LAST_RESORT.setLevel),
    (_event_loop, _set_event_loop),
)
"""A getter and a setter for each setting. `changes` relies on the environment being first."""
