"""The signals that are meant for the command.

The first member forwards them. A site whose Slurm signals all processes of a step then delivers
them twice. Source: SignalChildrenProcesses in cgroup.conf(5).
"""

import contextlib
import signal
import threading
from collections.abc import Iterator
from types import FrameType

from dynamo.ending import Handler

WARNINGS = signal.SIGUSR1, signal.SIGUSR2
"""What `sbatch --signal` usually sends before the time limit."""
FORWARDED = signal.SIGINT, *WARNINGS


@contextlib.contextmanager
def sparing_cleanup() -> Iterator[None]:
    """For a job of the command: when a signal's handler raises an exception, as for Ctrl-C, the
    next such signal in the block is dropped. It would interrupt the job's cleanup."""
    is_main = threading.current_thread() is threading.main_thread()
    with contextlib.ExitStack() as stack:
        for number in FORWARDED if is_main else ():
            if callable(handler := signal.getsignal(number)):
                stack.enter_context(_dropping_repetition(number, handler))
        yield


@contextlib.contextmanager
def _dropping_repetition(number: int, handler: Handler) -> Iterator[None]:
    drops_next = False

    def handle(_: int, frame: FrameType | None) -> None:
        nonlocal drops_next
        if not drops_next:
            drops_next = True  # and stays so if the handler raises
            handler(number, frame)
        drops_next = False

    signal.signal(number, handle)
    try:
        yield
    finally:
        if signal.getsignal(number) is handle:  # the program may have set another meanwhile
            signal.signal(number, handler)
