"""The signals that `mapreduce cluster` forwards to the user's command.

If Slurm is configured to signal all processes of a step, the command receives each signal twice.
See SignalChildrenProcesses in cgroup.conf(5).
"""

import contextlib
import signal
import threading
from collections.abc import Iterator
from types import FrameType

from dynamo.system.shutdown import Handler

WARNINGS = signal.SIGUSR1, signal.SIGUSR2
"""The signals that `sbatch --signal` is usually told to send before a Slurm job's time limit."""
FORWARDED = signal.SIGINT, *WARNINGS


@contextlib.contextmanager
def sparing_cleanup() -> Iterator[None]:
    """Keep a duplicate signal from interrupting a job's cleanup within the `with` block.

    After a signal handler has raised an exception, as for Ctrl-C, the next such signal is dropped.
    """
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
            drops_next = True  # stays True if the handler raises
            handler(number, frame)
        drops_next = False

    signal.signal(number, handle)
    try:
        yield
    finally:
        if signal.getsignal(number) is handle:  # keep any handler that the user has set since
            signal.signal(number, handler)
