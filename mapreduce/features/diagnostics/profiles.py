"""The profile of a job: the lines of its code with the most time, summed over its tasks.

`mapreduce.features.diagnostics.profiling` samples the tasks.
"""

import importlib.util
from collections.abc import Iterable

from msgspec.structs import replace

from mapreduce.errors import JobError
from mapreduce.features.outcomes import HotLine

LINES_KEPT = 30
"""The number of lines kept in the profile of each task, step and job."""
NOT_INSTALLED = 'profiling needs pyinstrument: pip install "pyinstrument>=5.1,<6"'


def merged(lines: Iterable[HotLine]) -> tuple[HotLine, ...]:
    """Sum the time of each line, and return the `LINES_KEPT` slowest lines, slowest first.

    >>> lines = [HotLine(file="wc.py", line=n, seconds=s) for n, s in ((7, 1), (9, 3), (7, 4))]
    >>> [(total.line, total.seconds) for total in merged(lines)]
    [(7, 5), (9, 3)]
    """
    seconds: dict[HotLine, float] = {}
    for line in lines:
        place = replace(line, seconds=0.0)
        seconds[place] = seconds.get(place, 0) + line.seconds
    hottest = sorted(seconds, key=seconds.__getitem__, reverse=True)[:LINES_KEPT]
    return tuple(replace(place, seconds=round(seconds[place], 4)) for place in hottest)


def is_installed() -> bool:
    return importlib.util.find_spec("pyinstrument") is not None


def check(code_kind: str) -> None:
    """Raise `JobError` if a job with this kind of code can't be profiled."""
    if code_kind == "executables":
        raise JobError(
            "profiling shows lines of Python, and this job runs programs: leave out --profile; "
            "the summary has their CPU time and memory"
        )
    if not is_installed():
        raise JobError(NOT_INSTALLED)
