"""Tells whether a function of the user may ask for the date or the time of day.

The code is read, because `datetime.now` has no audit event and can't be wrapped. Libraries ask all
the time, for logs and timeouts, so their code does not count. Nor does `time.perf_counter`, which
can only measure.
"""

import dis
import gc
import inspect
import re
import time
from collections.abc import Iterator
from types import FunctionType

from mapreduce.executor.warm.name_use import with_inner

_OF_DATES = {"now", "today", "utcnow"}
_OF_TIME = {"asctime", "ctime", "gmtime", "localtime", "strftime", "time", "time_ns"}
"""Other objects than the module `time` have harmless attributes with these names."""
_IN_TEXT = re.compile(r"^(now|today)$|'now'|\bnow\(\)|\bcurrent_(date|time)", re.IGNORECASE)
"""As in `numpy.datetime64("today")` and in SQL."""


def readings(function: FunctionType) -> Iterator[str]:
    """The words with which it does."""
    codes = with_inner(function.__code__)
    values = [function.__globals__.get(name) for code in codes for name in code.co_names]
    values += [*gc.get_referents(*function.__closure__ or ()), *(function.__defaults__ or ())]
    steps = [step for code in codes for step in dis.get_instructions(code)]
    imports = {step.argval for step in steps if step.opname == "IMPORT_NAME"}
    has_time = "time" in imports or any(value is time for value in values)
    for step in steps:
        if step.opname in ("LOAD_ATTR", "LOAD_METHOD", "IMPORT_FROM"):
            if step.argval in _OF_DATES or (has_time and step.argval in _OF_TIME):
                yield step.argval
        elif step.opname == "LOAD_CONST" and isinstance(step.argval, str):
            yield from (found[0] for found in _IN_TEXT.finditer(step.argval))
    names = (getattr(value, "__name__", "") for value in values if inspect.isroutine(value))
    yield from (name for name in names if name in _OF_DATES or name in _OF_TIME)
