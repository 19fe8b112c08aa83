"""The environment variables that set how many threads the libraries in a task start."""

import itertools
import os
import re
import sys
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

if TYPE_CHECKING:  # slow to import
    from mapreduce.engine.plan.specs import JobSpec

THREAD_COUNTS = (
    "OMP_NUM_THREADS",
    "OPENBLAS_NUM_THREADS",
    "MKL_NUM_THREADS",
    "BLIS_NUM_THREADS",
    "VECLIB_MAXIMUM_THREADS",
    "NUMEXPR_NUM_THREADS",
    "NUMBA_NUM_THREADS",
    "RAYON_NUM_THREADS",
    "POLARS_MAX_THREADS",
)


def thread_counts(threads: int, users: Mapping[str, str]) -> dict[str, str]:
    """Return environment variables that limit each library to `threads` threads.

    Values in the user's environment `users` take precedence. A user's OMP_NUM_THREADS becomes
    the default for all libraries, because they ignore it once their own variable is set.

    >>> counts = thread_counts(2, {"OMP_NUM_THREADS": "8", "MKL_NUM_THREADS": "1"})
    >>> counts["OPENBLAS_NUM_THREADS"], counts["MKL_NUM_THREADS"]
    ('8', '1')
    """
    general = users.get("OMP_NUM_THREADS", "").partition(",")[0]
    default = general if general.isdigit() else str(threads)
    return {name: users.get(name, default) for name in THREAD_COUNTS}


def counts_in(variables: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that set a thread count to a plain number.

    >>> counts_in({"OMP_NUM_THREADS": "4,2", "MKL_NUM_THREADS": "4", "COLUMNS": "80"})
    {'MKL_NUM_THREADS': '4'}
    """
    values = {name: variables.get(name, "") for name in THREAD_COUNTS}
    return {name: value for name, value in values.items() if re.fullmatch("[0-9]{1,5}", value)}


def may_be_read_at_startup() -> bool:
    """Return whether this Python loads a compiled third-party library before it runs a program.

    LD_PRELOAD, `sitecustomize` or a .pth file can cause that. Such a library would ignore
    thread counts that are set later.
    """
    # `sys.modules` is ordered by the end of each import, so `site` follows all that it imported.
    modules = sys.modules.copy()
    at_startup = set(itertools.takewhile(lambda name: name != "site", modules))
    files = (
        getattr(modules[name], "__file__", "") for name in at_startup - sys.stdlib_module_names
    )
    return bool(os.environ.get("LD_PRELOAD")) or any(str(file).endswith(".so") for file in files)


def thread_warnings(spec: "JobSpec", slot_cpus: int = 1) -> Iterator[str]:
    """Yield a warning if the environment tells each task to start more threads than it has CPUs.

    Batch scripts often set the number of threads for one process that has the whole host.
    """
    cpus = max(step.cpus or slot_cpus for step in spec.steps)
    values = {name: os.environ.get(name, "") for name in THREAD_COUNTS if name not in spec.env}
    counts = {name: value.partition(",")[0] for name, value in values.items()}
    if excess := [name for name, n in counts.items() if n.isdecimal() and int(n) > cpus]:
        yield (
            f"with {', '.join(f'{name}={values[name]}' for name in excess)}, each task may start "
            f"that many threads, but has only {cpus} of its host's CPUs: unset {' '.join(excess)}, "
            "and give cpus= to the functions that need threads"
        )
