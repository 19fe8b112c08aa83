"""Recognising the global objects of installed modules, such as settings and registries.

Task isolation never copies them, even if the job's code refers to them.
"""

import sys
from collections.abc import Iterable, Iterator
from types import ModuleType
from typing import Any

from mapreduce.engine.usercode.shipping.ownership import is_own

_noted_modules: set[str] = set()
_noted_objects: dict[int, Any] = {}


def note_for_forks() -> None:
    """Index the globals of the loaded libraries before forking, so that children need not.

    In a child, touching an object updates its reference count and so copies a memory page.
    """
    _noted_modules.update(sys.modules)
    _noted_objects.update((id(value), value) for value in _objects_in(_noted_modules))


class Installed:
    """The set of all global objects of installed modules, compared by identity.

    There are tens of thousands and `id` triggers audit hooks, so ids are computed lazily by type.
    """

    def __init__(self) -> None:
        self._values = list(_objects_in(sys.modules.keys() - _noted_modules))
        self._kinds = set(map(type, self._values))
        self._ids: dict[type, set[int]] = {}

    def __contains__(self, value: object) -> bool:
        if _noted_objects and id(value) in _noted_objects:
            return True
        if (kind := type(value)) not in self._kinds:
            return False
        if kind not in self._ids:
            self._ids[kind] = {id(other) for other in self._values if type(other) is kind}
        return id(value) in self._ids[kind]


def _objects_in(names: Iterable[str]) -> Iterator[Any]:
    for name in names:
        if isinstance(module := sys.modules.get(name), ModuleType) and not is_own(name):
            yield from list(vars(module).values())
