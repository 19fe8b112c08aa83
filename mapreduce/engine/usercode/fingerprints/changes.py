"""Detects changes, during a run, to the files whose versions are in its fingerprints.

After such a change it is unknown which version a task used, so no result may be saved.
"""

import itertools
import os
from collections.abc import Iterable
from pathlib import Path

from dynamo.system import lookup
from mapreduce.engine.plan.specs import Dependency
from mapreduce.engine.usercode.file_use import files


def first_change(
    paths: Iterable[str], depends_on: Iterable[Dependency], began_ns: int, folder: str = ""
) -> str:
    """Return one of the paths or dependencies that has changed since `began_ns`, or "".

    Relative paths start in `folder`.
    """
    changed_files = (path for path in paths if _has_changed(str(Path(folder, path)), began_ns))
    declared = (d.path for d in depends_on if d.path and _has_declared_changed(d, began_ns, folder))
    return next(itertools.chain(changed_files, declared), "")


def _has_changed(path: str, began_ns: int) -> bool:
    if any(files.has_changed_since(file, began_ns) for file in files.with_logs(path)):
        return True
    return _has_new_link(path, began_ns)


def _has_new_link(path: str, began_ns: int) -> bool:
    """Return whether a symbolic link in the path was replaced, which leaves its target as it is."""
    links = (part for part in (Path(path), *Path(path).parents) if lookup.is_symlink(part))
    return any(link.lstat().st_ctime_ns > began_ns for link in links)


def _has_declared_changed(dependency: Dependency, began_ns: int, folder: str) -> bool:
    from mapreduce.engine.usercode.fingerprints import dependencies  # few jobs need it

    tops, paths = dependencies.matches(dependency.path, folder)
    tops = [str(Path(folder, top)) for top in tops]
    paths = [str(Path(folder, path)) for path in paths]
    if any(files.has_changed_since(path, began_ns) for path in paths):
        return True
    if any(_has_new_link(top, began_ns) for top in tops):
        return True
    is_single_file = lookup.is_file(Path(folder, os.path.expanduser(dependency.path)))  # noqa: PTH111
    # A deleted file changes only its folder. So does a temporary file, which is harmless, and
    # so the content decides.
    folders = {*tops, *(str(Path(path).parent) for path in paths if not is_single_file)}
    is_touched = any(files.has_changed_since(path, began_ns) for path in folders)
    return is_touched and not dependencies.is_as_declared(dependency, folder)
