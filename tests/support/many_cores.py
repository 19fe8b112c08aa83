"""A `sitecustomize.py` that makes every Python process see PRETEND_CORES cores."""

import os

if _cores := int(os.environ.get("PRETEND_CORES", 0)):
    _real_affinity = os.sched_getaffinity
    _at_start = _real_affinity(0)

    def _affinity(pid):
        """Return the simulated cores, or the real ones if the process has narrowed its affinity."""
        allowed = _real_affinity(pid)
        return set(range(_cores)) if allowed >= _at_start else allowed

    os.cpu_count, os.sched_getaffinity = lambda: _cores, _affinity
