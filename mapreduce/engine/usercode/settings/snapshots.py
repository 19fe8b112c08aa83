"""Saves and restores the settings of this process."""

import copy
import sys
from collections.abc import Iterable
from typing import Any

from mapreduce.engine.usercode.settings import of_python, warning_filters
from mapreduce.engine.usercode.settings.table import (
    ENVIRONMENT,
    LOGGERS,
    SETTINGS,
    WARNING_FILTERS,
    Setting,
)
from mapreduce.engine.usercode.shipping.ownership import NO_LIBRARIES, is_own

Changes = list[tuple[Setting, Any, Any]]
"""Each changed setting, with its old value and its new value."""

_OF_LIBRARIES = [setting for setting in SETTINGS if setting.library or setting is WARNING_FILTERS]
_OF_PYTHON = [setting for setting in SETTINGS if not setting.library]


class ProcessState:
    """The values of settings when this object was created, by default of Python's own settings."""

    def __init__(self, settings: Iterable[Setting] = _OF_PYTHON) -> None:
        self._saved = {setting: copy.copy(setting.read()) for setting in settings}

    def restore(self) -> bool:
        """Undo all changes since this object was created, and return whether it undid any."""
        is_changed = False
        for setting, value in self._saved.items():
            if setting.read() != value:
                read = setting.essence or setting.read
                before = copy.copy(read())
                setting.write(value)
                is_changed |= read() != before  # Some changes stay, such as a new logger's level.
        return is_changed

    def changes(self) -> Changes:
        """Return the settings changed since the snapshot, with one entry per changed variable."""
        others = dict(self._saved)
        variables = others.pop(ENVIRONMENT)
        names = {name for name, _ in variables.items() ^ ENVIRONMENT.read().items()}
        saved = {Setting(*of_python.variable(name)): variables.get(name) for name in names} | others
        values = ((setting, old, copy.copy(setting.read())) for setting, old in saved.items())
        return [(setting, old, new) for setting, old, new in values if old != new]


class BetweenTasks:
    """The settings with which each task of a process begins.

    A library's import or a `per_process` function may configure a library or filter its warnings.
    Neither runs again in this process, so later tasks rely on these changes. A filter that raises
    is always undone, because it would fail other tasks.
    """

    def __init__(self) -> None:
        self._modules = set(sys.modules)
        self._filters = warning_filters.current().copy()
        self._python = ProcessState(s for s in _OF_PYTHON if s not in _OF_LIBRARIES)
        self._libraries = ProcessState(_OF_LIBRARIES)

    def restore(self, *, has_new_results: bool) -> bool:
        """Undo a task's changes, and return whether there were any to undo."""
        if self._has_new_library() or has_new_results:
            filters = warning_filters.current()
            warning_filters.replace([f for f in filters if f[0] != "error" or f in self._filters])
            self._libraries = ProcessState(_OF_LIBRARIES)
        return self._python.restore() | self._libraries.restore()

    def _has_new_library(self) -> bool:
        if len(sys.modules) == len(self._modules):
            return False
        known = self._modules
        self._modules = set(sys.modules)
        new = self._modules - known
        return any(name.partition(".")[0] not in NO_LIBRARIES and not is_own(name) for name in new)


def repeat(changes: Changes) -> bool:
    """Apply recorded changes again, and return whether that was possible.

    Nothing is applied if a setting has neither its old nor its new value. Loggers and warning
    filters are exempt, because they depend on which libraries were imported before.
    """
    exact = (change for change in changes if change[0] not in (LOGGERS, WARNING_FILTERS))
    if any(setting.read() not in values for setting, *values in exact):
        return False
    for setting, old, new in changes:
        setting.write(warning_filters.merged(old, new) if setting is WARNING_FILTERS else new)
    return True
