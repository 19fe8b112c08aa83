"""The current folder of the process, which user code may change and even delete."""

import contextlib
import os
from collections.abc import Iterator


def current_folder() -> str:
    """Return the current folder, or "" if it has been deleted."""
    try:
        return os.getcwd()  # noqa: PTH109 - five times as fast
    except FileNotFoundError:
        return ""


@contextlib.contextmanager
def working_in(folder: str) -> Iterator[None]:
    """Change to `folder` during the block like `contextlib.chdir`, if it can be entered."""
    before = current_folder()
    if folder != before:
        change_to(folder)
    try:
        yield
    finally:
        if current_folder() != before:
            change_to(before)


def change_to(folder: str) -> None:
    """Change to `folder`, if it can be entered."""
    with contextlib.suppress(FileNotFoundError, NotADirectoryError, PermissionError):
        os.chdir(folder)
