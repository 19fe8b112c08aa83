"""The commands `dynamo` and `mapreduce`."""

import atexit
import contextlib
import gc
import os
import sys
from pathlib import Path


def _look_here_last() -> None:
    """Move the current folder to the end of the import path.

    `PYTHONPATH=$PYTHONPATH:/x` puts it first, and a job file there may be called mapreduce.py."""
    if "" in os.environ.get("PYTHONPATH", "unset").split(os.pathsep):
        with contextlib.suppress(FileNotFoundError, ValueError):  # it is deleted, or not there
            sys.path.remove(str(Path.cwd()))
            sys.path.append(str(Path.cwd()))


if __name__ != "dynamo.cli":  # in a checkout; two names would give two copies of each module
    raise ImportError(f"import the commands as dynamo.cli, not as {__name__}")
_look_here_last()
# Python looks for garbage while it loads libraries and when it exits. Most commands take less time.
gc.set_threshold(100_000, 20, 20)
atexit.register(gc.freeze)
