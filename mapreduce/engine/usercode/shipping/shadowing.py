"""Finds the modules of this machine that a job replaces with versions of its own."""

import filecmp
import importlib.util
import inspect
from collections.abc import Sequence
from importlib.machinery import BuiltinImporter, FrozenImporter, ModuleSpec
from pathlib import Path

from dynamo.system import lookup

_SHARED = ("mapreduce", "dynamo")
"""Packages that a job shares with the process that runs it."""


def is_fixed(name: str) -> bool:
    """Return whether a module is built in or part of this project, so no job can replace it."""
    spec = BuiltinImporter.find_spec(name) or FrozenImporter.find_spec(name)
    return name in _SHARED or spec is not None


def spec_of(name: str) -> ModuleSpec | None:
    """Return the spec that `import` would use for a module, or None."""
    try:
        return importlib.util.find_spec(name)
    except ValueError:  # The module is imported, but has no `__spec__`.
        return None


def shadowed_by(folders: Sequence[str]) -> set[str]:
    """Return the top-level modules in `folders` for which `import` now finds another version."""
    paths = (path for folder in folders for path in Path(folder).iterdir())
    sent = (
        (path.name if lookup.is_dir(path) else inspect.getmodulename(path), path) for path in paths
    )
    return {name for name, path in sent if name and _has_other_version(name, path)}


def _has_other_version(name: str, sent: Path) -> bool:
    if not name.isidentifier() or is_fixed(name) or (spec := spec_of(name)) is None:
        return False
    locations = spec.submodule_search_locations or [str(spec.origin)]
    return not any(_is_copy(sent, Path(location)) for location in locations)


def _is_copy(sent: Path, present: Path) -> bool:
    """Return whether `present` contains identical copies of all files in `sent`."""
    if lookup.is_dir(sent):
        return all(_is_copy(path, present / path.name) for path in sent.iterdir())
    return lookup.is_file(present) and filecmp.cmp(sent, present, shallow=False)
