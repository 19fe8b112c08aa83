"""Copies the settings that a program has changed to the processes that run its tasks.

No library is imported for this. A library's setting is applied when the job's code imports that
library, so a worker that lacks the library ignores the setting.
"""

import contextlib
import pickle
import sys
from collections.abc import Callable, Collection
from typing import Any

from mapreduce.engine.usercode.import_hook import AfterImport
from mapreduce.engine.usercode.settings.table import SETTINGS, Parts, Setting
from mapreduce.engine.usercode.shipping.loading import load_with_new_classes


def of_program(variables: Collection[str], dumps: Callable[[Any], bytes]) -> bytes:
    """Return this program's changes for `apply`. `variables` are those that the job declares.

    A part may be any object, such as a function that formats floats for pandas. Each part is
    pickled separately with `dumps`, so a part that can't reach the tasks is the only one omitted.
    """
    pickles: dict[str, Parts] = {}
    for setting in SETTINGS:
        is_unused = setting.library and not setting.read()
        if (
            setting.name
            and not is_unused
            and not any(name in variables for name in setting.variables)
        ):
            parts = pickles[setting.name] = {}
            for key, part in setting.changes().items():
                with contextlib.suppress(Exception):  # an object's own methods may raise anything
                    parts[key] = dumps(part)
    return pickle.dumps(pickles)


def apply(data: bytes, undoing: contextlib.ExitStack) -> None:
    """Apply the result of `of_program`. Closing `undoing` reverts the changes to libraries.

    The parts that were not sent receive their defaults, because the program may have undone what
    one of its modules sets at import.

    Raises:
        JobError: This machine lacks the program's locale or time zone.
    """
    pickles: dict[str, Parts] = pickle.loads(data) if data else {}
    for setting in SETTINGS:
        if (parts := pickles.get(setting.name)) is None:
            continue
        if setting.library:
            if parts or setting.read():
                undoing.enter_context(_LibraryChange(setting, parts))
        elif not setting.merge:
            _write(setting, _loaded(parts))
        elif parts:
            setting.merge(_loaded(parts))


def changes_of_libraries() -> dict[str, Parts]:
    """Return the changed settings of libraries by name, also of libraries not imported yet."""
    hooks = (hook for hook in sys.meta_path if isinstance(hook, _LibraryChange))
    waiting = {hook.setting.name: _loaded(hook.parts) for hook in hooks if not hook.setting.read()}
    changes = {setting.name: setting.changes() for setting in SETTINGS if setting.library}
    return {name: parts for name, parts in (changes | waiting).items() if parts}


def _loaded(pickles: Parts) -> Parts:
    parts = {}
    for key, pickled in pickles.items():
        with contextlib.suppress(ImportError):  # the part needs a library that is missing here
            parts[key] = load_with_new_classes(pickled)
    return parts


def _write(setting: Setting, parts: Parts) -> None:
    if (new := setting.read() | setting.defaults() | parts) != setting.read():
        setting.write(new)


class _LibraryChange(AfterImport):
    """Changes a library's setting during a `with` block, once the library is imported."""

    def __init__(self, setting: Setting, parts: Parts) -> None:
        self.name = setting.library
        self.setting = setting
        self.parts = parts
        """The pickles of the program's changes. Loading them may import further modules."""
        self.imported()

    def imported(self, module: object = None) -> None:
        self._before = self.setting.read()
        if self._before:
            _write(self.setting, _loaded(self.parts))

    def __exit__(self, *error: object) -> None:
        super().__exit__(*error)
        if self._before and self.parts:
            others = (item for item in self.setting.read().items() if item[0] not in self.parts)
            self.setting.write(self._before | dict(others))
