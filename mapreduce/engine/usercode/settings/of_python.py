"""Reads and writes the interpreter's settings, such as the environment and signal handlers."""

import _signal  # type: ignore[import-not-found]
import codecs
import decimal
import functools
import locale
import operator
import os
import signal
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from dynamo.system import lookup
from mapreduce.engine.processes.inheritance import variables_at_start
from mapreduce.errors import JobError

_getsignal = _signal.getsignal
"""The raw form of `signal.getsignal`, whose conversion to enums makes it 20 times slower."""
_SIGNALS = [int(number) for number in signal.valid_signals()]
_TIMERS: dict[int, int] = {
    signal.SIGVTALRM: signal.ITIMER_VIRTUAL,
    signal.SIGPROF: signal.ITIMER_PROF,
}
"""The timer behind each signal. It is stopped before the handler goes, or the process would die."""
_OF_SYS = (
    *("path", "argv", "stdin", "stdout", "stderr"),
    *("excepthook", "displayhook", "breakpointhook"),
)
_CONVENTIONS = ("LC_COLLATE", "LC_MONETARY", "LC_NUMERIC", "LC_TIME")
"""The categories of a locale that affect results, apart from the encoding."""
_CATEGORIES = ("LC_ALL", "LC_CTYPE", "LC_MESSAGES", *_CONVENTIONS)
"""LC_ALL also covers the categories that Python has no names for. It must be set first."""
_OF_DECIMAL = ("prec", "rounding", "Emin", "Emax", "capitals", "clamp", "flags", "traps")
_DECIMAL_TRAPS = [decimal.InvalidOperation, decimal.DivisionByZero, decimal.Overflow]
_DECIMAL_DEFAULT = decimal.Context(
    28, decimal.ROUND_HALF_EVEN, -999_999, 999_999, 1, 0, [], _DECIMAL_TRAPS
)
"""The context of a new process. A program may have changed `decimal.DefaultContext`."""

environment: dict[bytes, bytes] = vars(os.environ)["_data"]
"""The raw bytes behind `os.environ`. Decoding them for a comparison is a hundred times slower."""


def set_environment(variables: dict[bytes, bytes]) -> None:
    for name in environment.keys() - variables.keys():
        del os.environb[name]
    os.environb.update(variables)
    time.tzset()


def variable(name: bytes) -> tuple[Callable[[], Any], Callable[[Any], object]]:
    """Return a getter and a setter for an environment variable. The value None means unset."""
    return functools.partial(environment.get, name), functools.partial(_set_variable, name)


def _set_variable(name: bytes, value: bytes | None) -> None:
    variables = environment | {name: value}
    set_environment({key: data for key, data in variables.items() if data is not None})


def umask() -> int:
    mask = os.umask(0o077)
    os.umask(mask)
    return mask


def signal_handlers() -> list[Any]:
    return [*map(_getsignal, _SIGNALS)]


def set_signal_handlers(handlers: list[Any]) -> None:
    if threading.current_thread() is not threading.main_thread():
        return  # only the main thread can set handlers, so the task has set none
    for number, handler in zip(_SIGNALS, handlers, strict=True):
        if handler is not None and _getsignal(number) != handler:
            if number in _TIMERS:
                signal.setitimer(_TIMERS[number], 0)
            signal.signal(number, handler)


def alarm() -> tuple[float, float]:
    """Return the time of the next alarm, or 0 if there is none, and the alarm's interval."""
    left_s, interval_s = signal.getitimer(signal.ITIMER_REAL)
    return left_s and time.monotonic() + left_s, interval_s


def set_alarm(saved: tuple[float, float]) -> None:
    """Restore the alarm timer, unless its time has already passed."""
    at, interval_s = saved
    now = time.monotonic()
    if not at or at > now:
        signal.setitimer(signal.ITIMER_REAL, at and at - now, interval_s)


variables_of_sys = functools.partial(operator.attrgetter(*_OF_SYS), sys)


def set_variables_of_sys(values: tuple[Any, ...]) -> None:
    for name, value in zip(_OF_SYS, values, strict=True):
        setattr(sys, name, value)


def event_loop() -> tuple[Any, dict[str, Any], bool]:
    """Return asyncio's policy, its state for this thread, and whether the current loop is closed.

    Private attributes are used because the public functions would create a loop, and because
    importing asyncio takes longer than a small task.
    """
    policy = getattr(sys.modules.get("asyncio.events"), "_event_loop_policy", None)
    state = dict(vars(policy._local)) if policy and hasattr(policy, "_local") else {}
    loop = state.get("_loop")
    return policy, state, loop is not None and loop.is_closed()


def set_event_loop(saved: tuple[Any, dict[str, Any], bool]) -> None:
    """Restore the current loop. A new one replaces it if a task has closed it."""
    policy, state, _ = saved
    vars(sys.modules["asyncio.events"])["_event_loop_policy"] = policy
    if hasattr(policy, "_local"):
        vars(policy._local).clear()
        vars(policy._local).update(state)
    if (loop := state.get("_loop")) and loop.is_closed():
        policy.set_event_loop(policy.new_event_loop())


def changed_time_zone() -> dict[str, Any]:
    """Return the zone that the program has set, if any, and whether this machine lacks it."""
    if os.environ.get("TZ") == variables_at_start().get("TZ"):
        return {}
    return {"zone": environment.get(b"TZ"), "is_missing": _is_zone_missing()}


def apply_time_zone(changes: dict[str, Any]) -> None:
    _set_variable(b"TZ", changes["zone"])
    if _is_zone_missing() and not changes["is_missing"]:
        raise JobError(
            f"the program has set the time zone {os.environ['TZ']}, which this machine lacks: "
            "install the system's package tzdata on it"
        )


def _is_zone_missing() -> bool:
    """Return whether TZ names a file that is missing. The C library then silently uses UTC."""
    zone = os.getenv("TZ", "").removeprefix(":")
    return "/" in zone and not lookup.is_file(Path(os.getenv("TZDIR", "/usr/share/zoneinfo"), zone))


def described_time_zone() -> str:
    return f"{time.tzname} {time.timezone} {os.environ.get('TZ', '')}"


def locales() -> dict[str, str]:
    return {category: locale.setlocale(getattr(locale, category)) for category in _CATEGORIES}


def set_locales(names: dict[str, str]) -> None:
    for category, name in names.items():
        try:
            locale.setlocale(getattr(locale, category), name)
        except locale.Error:
            raise JobError(
                f"the program has set the locale {name}, which this machine lacks: install that "
                'locale on it, or call locale.setlocale(locale.LC_ALL, "C") before the job starts'
            ) from None


def default_locales() -> dict[str, str]:
    """Return the locales of a new process, which takes only LC_CTYPE from its environment."""
    defaults = locales() | dict.fromkeys(("LC_MESSAGES", *_CONVENTIONS), "C")
    at_start = map(variables_at_start().get, ("LC_ALL", "LC_CTYPE", "LANG"))
    # Python itself sets LC_CTYPE if it starts in the locale "C".
    if defaults["LC_CTYPE"] not in ("C", os.getenv("LC_CTYPE"), *at_start):
        del defaults["LC_CTYPE"]
    return defaults


def described_locales() -> str:
    encoding = locale.getencoding()
    names = [encoding, *(locales()[category] for category in _CONVENTIONS)]
    if sys.flags.utf8_mode and codecs.lookup(encoding).name != "utf-8":
        names.append("UTF-8 mode")  # `open` then ignores the locale's encoding.
    return " ".join(names)


def decimal_context(context: decimal.Context | None = None) -> dict[str, Any]:
    """Return the arguments that create a context, by default this thread's context."""
    return dict(zip(_OF_DECIMAL, (context or decimal.getcontext()).__reduce__()[1]))


def described_decimal() -> str:
    return ascii(decimal_context() | {"flags": None})


def _default_decimal() -> dict[str, Any]:
    """Return a new process's context, but with the current flags, which are not a setting."""
    return decimal_context(_DECIMAL_DEFAULT) | {"flags": decimal_context()["flags"]}


# Each setting's getter, setter, and getter of its defaults.
LOCALES = locales, set_locales, default_locales
DECIMAL = decimal_context, lambda new: decimal.setcontext(decimal.Context(**new)), _default_decimal
