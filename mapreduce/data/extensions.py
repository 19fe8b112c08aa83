"""Says whether a compiled extension can be used. Each has a twin in plain Python.

The environment variable MAPREDUCE_CORE=python turns all of them off. setup.py runs this file
alone, so it imports nothing ours.
"""

import importlib
import os
import zlib
from pathlib import Path


def source_checksum(folder: Path) -> int:
    """The CRC-32 of the Cython files in a folder. An extension has that of its build."""
    sources = sorted(path for path in folder.iterdir() if path.suffix in (".pyx", ".pxi"))
    return zlib.crc32(b"".join(path.read_bytes() for path in sources))


def why_missing(name: str) -> str:
    """Why the extension module `name` is not used, or what to do about it; "" if it is used."""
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
