"""Temporary files through which a program passes data to the tasks that share its disk."""

import contextlib
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO, cast

from dynamo.system import lookup
from mapreduce.engine.processes.inheritance import allocation


@contextlib.contextmanager
def opened() -> Iterator[tuple[BinaryIO, str]]:
    """Yield a file, and a path by which tasks can open it.

    If tasks can reach it through /proc, it has no name, so that even a killed program leaves none.
    """
    descriptors = Path(f"/proc/{os.getpid()}/fd")
    status = None if allocation() else lookup.status(descriptors)
    if status and status.st_uid == os.geteuid():
        with tempfile.TemporaryFile() as unnamed:
            yield unnamed, f"{descriptors}/{unnamed.fileno()}"
    else:
        with tempfile.NamedTemporaryFile(prefix="mapreduce-values-", dir=allocation()) as named:
            yield cast("BinaryIO", named), named.name
