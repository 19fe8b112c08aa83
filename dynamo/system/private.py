"""Keeps the other accounts of a machine out of local folders and files.

A change of mode may fail, because another account owns a mounted folder, or because the file
system has no modes. That is no error: access then depends on how the disk is mounted.
"""

import contextlib
import stat
from pathlib import Path

_OTHERS = stat.S_IRWXG | stat.S_IRWXO


def make_folder(folder: Path) -> None:
    """Create `folder` if it is missing, and restrict it. Its parents receive the usual mode."""
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    restrict(folder)


def restrict(path: Path) -> None:
    """Remove the permissions of other accounts from a folder or an ordinary file, if possible."""
    with contextlib.suppress(OSError):
        mode = path.stat().st_mode
        # A link may lead to a device such as /dev/null, which all accounts need.
        if mode & _OTHERS and (stat.S_ISDIR(mode) or stat.S_ISREG(mode)):
            path.chmod(stat.S_IMODE(mode) & ~_OTHERS)
