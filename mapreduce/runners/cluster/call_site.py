"""Finds the line of the user's program that starts a job, which job lists show."""

import contextlib
import sys
import traceback
from pathlib import Path

from mapreduce.engine.usercode.shipping.ownership import is_own_file
from mapreduce.terminal import safe_name


def find() -> str:
    """Return the innermost caller in the user's own code, such as "report.py:12".

    Returns "" if the current thread runs only installed code.
    """
    # `is_own_file` fails for a name such as "<stdin>" if the current folder has been deleted.
    with contextlib.suppress(OSError):
        for frame, line in traceback.walk_stack(sys._getframe()):
            file = frame.f_code.co_filename
            if not file.startswith("<frozen ") and is_own_file(file):
                return f"{safe_name(_cell_name(file) or Path(file).name)}:{line}"
    return ""


def _cell_name(file: str) -> str:
    """Return a name such as "In[3]" if IPython has generated `file` for a cell, or else ""."""
    # IPython may not be imported, have no shell, or be too old to name its cells.
    with contextlib.suppress(KeyError, AttributeError):
        if label := sys.modules["IPython"].get_ipython().compile.format_code_name(file):
            return str(label[1])
    return ""
