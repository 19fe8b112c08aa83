"""Runs a cluster server and reports its greenlet count.

    python -m tests.soak.serve FILE MODULE ARGUMENT...

runs MODULE as `python -m` does, and writes "PID GREENLETS" into FILE every few seconds. Servers
don't report this number themselves, because counting greenlets inspects every object in the
process, which a production server should avoid.
"""

import gc
import os
import runpy
import sys
from itertools import chain
from pathlib import Path

import gevent
from greenlet import greenlet

COUNT_S = 5.0


def main() -> None:
    file = Path(sys.argv[1])
    sys.argv = sys.argv[2:]
    gevent.spawn(_report_greenlets, file)
    runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)


def _report_greenlets(file: Path) -> None:
    while True:
        partial = file.with_suffix(".new")
        partial.write_text(f"{os.getpid()} {greenlets()}")
        partial.replace(file)
        gevent.sleep(COUNT_S)


def greenlets() -> int:
    """Return the number of unfinished greenlets in this process.

    All objects are inspected in a single call, during which no other thread runs. Holding a
    reference to a tuple that another thread is still building would raise `SystemError` there.
    """
    objects = map(gc.get_objects, range(3))
    found = list(filter(greenlet.__instancecheck__, chain.from_iterable(objects)))
    return sum(not one.dead for one in found)


if __name__ == "__main__":
    main()
