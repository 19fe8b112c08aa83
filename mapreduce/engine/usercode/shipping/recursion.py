"""Stops a module that runs a job when it is imported, if the job's tasks import that module.

Each task would start the job again, until the machine runs out of memory. So a job records the
*import site* that started it, which is a line at the top level of a module, and the sites of the
jobs in whose tasks it is nested. A site that occurs twice is a recursion.
"""

import sys
import threading
import traceback

from msgspec.structs import replace

from mapreduce.engine.plan.specs import JobSpec
from mapreduce.errors import JobError

_outer_sites: list[str] = []
"""The import sites of the job whose tasks this process runs."""


def enter_job(spec: JobSpec) -> None:
    """Record that this process is about to load a job's code for its tasks."""
    _outer_sites[:] = spec.code.import_sites


def with_import_sites(spec: JobSpec) -> JobSpec:
    """Add the import sites to a job that is about to start. Raise `JobError` for a recursion."""
    site = _import_site()
    if site in _outer_sites:
        raise JobError(
            f"{site} starts a job whose tasks import that module, so each task would start the "
            'job again, without end: put the line under `if __name__ == "__main__":`'
        )
    sites = (*_outer_sites, site) if site else tuple(_outer_sites)
    return replace(spec, code=replace(spec.code, import_sites=sites))


def _import_site() -> str:
    """Return the top-level line of the module that is being imported, or "" if there is none."""
    # The main thread may be importing a module that waits for this thread.
    for thread in threading.current_thread(), threading.main_thread():
        for frame, line in traceback.walk_stack(sys._current_frames().get(thread.ident or 0)):
            code = frame.f_code
            module = frame.f_globals.get("__name__")
            is_file = code.co_filename == frame.f_globals.get("__file__")
            if code.co_name == "<module>" and is_file and module != "__main__":
                return f"line {line} of the module {module}"
    return ""
