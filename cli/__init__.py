"""The `dynamo` and `mapreduce` commands. Start reading at dynamo.py or mapreduce.py."""

import atexit
import contextlib
import gc
import os
import sys
from pathlib import Path


def _look_here_last() -> None:
    """Move the current folder to the end of the import path.

    An empty entry in PYTHONPATH, as `PYTHONPATH=$PYTHONPATH:/x` can leave, puts the folder
    first. A job file called mapreduce.py would then shadow our package.
    """
    if "" in os.environ.get("PYTHONPATH", "unset").split(os.pathsep):
        with contextlib.suppress(FileNotFoundError, ValueError):  # it is deleted, or not there
            sys.path.remove(str(Path.cwd()))
            sys.path.append(str(Path.cwd()))


# A checkout also makes this package importable as `cli`, which would load each module twice.
if __name__ != "dynamo.cli":
    raise ImportError(f"import the commands as dynamo.cli, not as {__name__}")
_look_here_last()
# Garbage collection during imports and at exit would take longer than most commands do.
gc.set_threshold(100_000, 20, 20)
atexit.register(gc.freeze)
