"""The compiled core of the shuffle, if this installation has one that fits its sources.

The environment variable MAPREDUCE_CORE=python turns it off. _core.pyi describes its interface.
"""

import os

from mapreduce.data.shuffle.pairs.core.checksum import source_checksum


def _why_missing() -> str:
    if os.environ.get("MAPREDUCE_CORE") == "python":
        return "MAPREDUCE_CORE=python is set"
    try:
        import mapreduce.data.shuffle.pairs.core._core as _core
    except ModuleNotFoundError:
        return "no core was compiled: install a C compiler and Python's headers, then reinstall"
    except ImportError as error:
        return f"the compiled core can't be loaded: {error}"
    if _core.source_checksum != source_checksum():
        return "the compiled core was built from other sources: run `make core`"
    return ""


WHY_MISSING = _why_missing()
"""Why the core is not used, or what to do about it; "" if it is used."""
IS_COMPILED = not WHY_MISSING
MAX_HELD_BYTES = 16 << 30
"""The most that a buffer holds, whatever the memory limit: half of what its offsets can reach."""
