"""The optional Cython core of the shuffle, used if it is built and matches its sources.

_core.pyi describes its interface.
"""

import mapreduce.extensions as extensions

WHY_MISSING = extensions.why_missing(f"{__name__}._core")
"""Why the compiled core is unavailable, or how to fix that. Empty if it is available."""
IS_COMPILED = not WHY_MISSING
CORE = "compiled" if IS_COMPILED else "python"
"""The name of the pair shuffle implementation that this process uses."""
MAX_HELD_BYTES = 16 << 30
"""The maximum buffer size under any memory limit: half of what the core's offsets can address."""
