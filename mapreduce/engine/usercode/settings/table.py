"""The one list of process settings, which says what is restored, sent and fingerprinted."""

import gc
import os
import socket
import sys
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from mapreduce.engine.usercode.settings import log_levels, of_libraries, of_python, warning_filters

Parts = dict[Any, Any]
"""The parts of a setting that can be changed separately, such as each option of pandas."""

TIME_ZONE = "the time zone"
LOCALE = "the locale"


class Setting(NamedTuple):
    """A setting that is restored between tasks. With a `name`, a program also sends it to them."""

    read: Callable[[], Any]
    write: Callable[[Any], object]
    name: str = ""
    """Identifies the setting in stored jobs, and in the notes that say why tasks run again."""
    changes: Callable[[], Parts] = dict
    """Returns the parts in which this process differs from a new process on this machine."""
    defaults: Callable[[], Parts] = dict
    """Returns the parts of such a new process."""
    merge: Callable[[Parts], object] | None = None
    """Applies `changes` in a task's process, if they don't simply replace parts of `read()`."""
    effect: Callable[[], str] | None = None
    """Describes what can change a result. For a `library`, its `changes` describe that."""
    essence: Callable[[], object] | None = None
    """Replaces `read` in the test for a task's changes, if `read()` also changes by itself."""
    library: str = ""
    """The module that contains the setting. Until that module is imported, `read()` is empty."""
    variables: tuple[str, ...] = ()
    """The environment variables that take precedence over the program, if a job declares them."""


def _in_parts(name: str, access: Sequence[Callable[..., Any]], **fields: Any) -> Setting:
    """Return a setting from three functions: its getter, its setter and its defaults' getter."""
    read, write, defaults = access

    def changes() -> Parts:
        usual = defaults()
        return {key: part for key, part in read().items() if key not in usual or usual[key] != part}

    return Setting(read, write, name, changes, defaults, **fields)


ENVIRONMENT = Setting(lambda: of_python.environment, of_python.set_environment)
LOGGERS = Setting(
    log_levels.loggers,
    log_levels.set_loggers,
    name="the log levels",
    changes=log_levels.of_program,
    merge=log_levels.apply,
)
WARNING_FILTERS = Setting(
    warning_filters.current,
    warning_filters.replace,
    name="the list of warning filters",
    changes=warning_filters.of_program,
    merge=warning_filters.apply,
    effect=warning_filters.raising,
    variables=("PYTHONWARNINGS",),
)

SETTINGS = (
    ENVIRONMENT,
    Setting(of_python.umask, os.umask),
    Setting(of_python.signal_handlers, of_python.set_signal_handlers),
    Setting(of_python.alarm, of_python.set_alarm, essence=lambda: None),
    Setting(of_python.variables_of_sys, of_python.set_variables_of_sys),
    Setting(lambda: sys.path, lambda paths: sys.path.__setitem__(slice(None), paths)),
    Setting(lambda: sys.argv, lambda words: sys.argv.__setitem__(slice(None), words)),
    Setting(sys.getrecursionlimit, sys.setrecursionlimit),
    Setting(sys.get_int_max_str_digits, sys.set_int_max_str_digits),
    Setting(socket.getdefaulttimeout, socket.setdefaulttimeout),
    Setting(gc.isenabled, lambda enabled: gc.enable() if enabled else gc.disable()),
    Setting(gc.get_threshold, lambda thresholds: gc.set_threshold(*thresholds)),
    Setting(of_python.event_loop, of_python.set_event_loop),
    Setting(lambda: log_levels.LAST_RESORT.level, log_levels.LAST_RESORT.setLevel),
    LOGGERS,
    WARNING_FILTERS,
    Setting(
        *of_python.variable(b"TZ"),
        name=TIME_ZONE,
        changes=of_python.changed_time_zone,
        merge=of_python.apply_time_zone,
        effect=of_python.described_time_zone,
        variables=("TZ",),
    ),
    _in_parts(
        LOCALE, of_python.LOCALES, effect=of_python.described_locales, variables=("LANG", "LC_ALL")
    ),
    _in_parts(
        "the context of decimal",
        of_python.DECIMAL,
        effect=of_python.described_decimal,
        essence=of_python.described_decimal,
    ),
    _in_parts("the configuration of csv", of_libraries.CSV, library="csv"),
    _in_parts("the error state of NumPy", of_libraries.NUMPY, library="numpy"),
    _in_parts("the configuration of pandas", of_libraries.PANDAS, library="pandas"),
    _in_parts("Pillow's limit for huge images", of_libraries.PILLOW_LIMIT, library="PIL.Image"),
    _in_parts(
        "Pillow's truncation switch", of_libraries.PILLOW_TRUNCATION, library="PIL.ImageFile"
    ),
)
