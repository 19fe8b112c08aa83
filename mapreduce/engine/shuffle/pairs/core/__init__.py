"""The compiled core of the shuffle, if this installation has one that fits its sources.

_core.pyi describes its interface.
"""

from mapreduce.data import extensions

WHY_MISSING = extensions.why_missing(f"{__name__}._core")
"""Why the core is not used, or what to do about it; "" if it is used."""
IS_COMPILED = not WHY_MISSING
CORE = "compiled" if IS_COMPILED else "python"
"""What this process has for the shuffle of pairs."""
MAX_HELD_BYTES = 16 << 30
"""The most that a buffer holds, whatever the memory limit: half of what its offsets can reach."""
