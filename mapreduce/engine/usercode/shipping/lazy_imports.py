"""Resolves the lazy imports (Python 3.15) that a job's functions use.

Until its first use, a lazy import is only a placeholder in its module's globals. Pickling, task
isolation and reuse all need the imported object, so they treat such an import like an ordinary one.
A lazy import that no function of the job names stays lazy.
"""

import contextlib
import sys
import types
from collections.abc import Iterable, Iterator, Set
from types import FunctionType, ModuleType
from typing import Any

from mapreduce.engine.usercode.shipping.imports import codes_in, with_packages
from mapreduce.engine.usercode.shipping.ownership import is_own

PLACEHOLDER: Any = getattr(types, "LazyImportType", None)
"""The class of an unresolved lazy import, or None on a Python without lazy imports."""


def resolve(functions: Iterable[FunctionType]) -> bool:
    """Resolve the lazy imports that the user's functions name. Return whether there were any.

    An import that fails stays lazy, so that it raises its error only if a task really uses it.
    """
    if PLACEHOLDER is None:
        return False
    own = [f for f in functions if is_own(f.__globals__.get("__name__", ""))]
    return any([*map(_resolve_names_of, own)])


def target_of(placeholder: Any) -> str:
    """Return the dotted name that a placeholder imports: "a.b" for `lazy from a import b`."""
    return repr(placeholder).split("'")[1]


def _resolve_names_of(function: FunctionType) -> bool:
    names = {name for code in codes_in(function.__code__) for name in code.co_names}
    # The function may also use the lazy imports of a module that it imports itself.
    spaces = [function.__globals__, *_modules_in(sys.modules, names)]
    seen = set[int]()
    has_resolved = False
    while spaces:
        space = spaces.pop()
        if id(space) not in seen:
            seen.add(id(space))
            has_resolved |= _import_submodules(space, names)
            if is_own(space.get("__name__", "")):
                has_resolved |= _resolve_globals(space, names)
            spaces += _modules_in(space, names)
    return has_resolved


def _modules_in(space: dict[str, Any], names: Set[str]) -> Iterator[dict[str, Any]]:
    values = (space[name] for name in sorted(names & space.keys()))
    return (vars(value) for value in values if issubclass(type(value), ModuleType))


def _resolve_globals(space: dict[str, Any], names: Set[str]) -> bool:
    has_resolved = False
    # The imports run in the order of their statements, as ordinary imports would.
    for name in [name for name in space if name in names]:
        if type(placeholder := space.get(name)) is PLACEHOLDER:
            with contextlib.suppress(Exception):  # importing may raise anything
                space[name] = placeholder.resolve()  # type: ignore[union-attr]
                has_resolved = True
    return has_resolved


def _import_submodules(space: dict[str, Any], names: Set[str]) -> bool:
    """Import a package's lazy submodules: after `lazy import a.b`, resolving `a` leaves `b` out."""
    if "__path__" not in space:
        return False
    package = space.get("__name__", "")
    pending = {prefix for name in vars(sys)["lazy_modules"] for prefix in with_packages(name)}
    wanted = sorted(name for name in names - space.keys() if f"{package}.{name}" in pending)
    for name in wanted:
        with contextlib.suppress(Exception):  # importing may raise anything
            getattr(sys.modules[package], name)
    return not space.keys().isdisjoint(wanted)
