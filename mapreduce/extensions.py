"""Checks whether a compiled extension can be used instead of its pure Python equivalent.

The environment variable MAPREDUCE_CORE=python disables all extensions. setup.py runs this
file on its own, so it must not import other modules of the project.
"""

import importlib
import os
import sys
import zlib
from pathlib import Path


def source_checksum(folder: Path) -> int:
    """Return the CRC-32 of a folder's Cython sources, which is used to detect stale builds."""
    sources = sorted(path for path in folder.iterdir() if path.suffix in (".pyx", ".pxi"))
    return zlib.crc32(b"".join(path.read_bytes() for path in sources))


def why_missing(name: str) -> str:
    """Return why the extension module `name` can't be used, or "" if it can."""
    if os.environ.get("MAPREDUCE_CORE") == "python":
        return "MAPREDUCE_CORE=python is set"
    try:
        module = importlib.import_module(name)
    except ModuleNotFoundError:
        return "no core was compiled: install a C compiler and Python's headers, then reinstall"
    except ImportError as error:
        return f"the compiled core can't be loaded: {error}"
    if module.source_checksum != source_checksum(Path(str(module.__file__)).parent):
        return "the compiled core was built from other sources: run `make core`"
    return ""


def is_profiled() -> bool:
    """Return whether a profiler observes this thread.

    A profiler sees only Python frames, and charges the time of compiled code to the next Python
    line that runs. A compiled loop around user code would therefore make that code look slow.
    """
    return sys.getprofile() is not None
