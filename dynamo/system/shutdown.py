"""Clean shutdown of a command on Ctrl-C, SIGTERM or SIGHUP.

SIGTERM comes from `timeout`, `docker stop` or systemd, and SIGHUP from a closed terminal. All
three signals raise KeyboardInterrupt, so there is only one cleanup path. After SIGTERM or
SIGHUP, the process then kills itself with that signal, as schedulers expect. After Ctrl-C it
exits with code 1, on which users' scripts rely.
"""

import atexit
import contextlib
import gc
import os
import signal
import stat
import sys
import threading
from collections.abc import Callable, Iterable, Iterator
from types import FrameType

SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
PRESSES = 3
"""This many presses of Ctrl-C interrupt the cleanup too."""

Handler = Callable[[int, FrameType | None], object]


@contextlib.contextmanager
def by_signal() -> Iterator[None]:
    """Turn termination signals into KeyboardInterrupt. Wrap the process's whole work in this.

    `timeout` and terminals often send a signal twice: further signals during the cleanup have no
    effect. Signals that the caller ignores (`nohup`) or handles keep their handlers.
    """
    received: list[int] = []
    # Exit handlers run in reverse order, so this one runs after all that the block registers.
    last = atexit.register(lambda: _die_of(received[0]))

    def interrupt(number: int, _: FrameType | None) -> None:
        received.append(number)
        if number == signal.SIGHUP:
            _leave_terminal()
        if len(received) == 1 or received.count(signal.SIGINT) >= PRESSES:
            raise KeyboardInterrupt

    untouched = (signal.SIG_DFL, signal.default_int_handler)
    try:
        with handled(interrupt, [n for n in SIGNALS if signal.getsignal(n) in untouched]):
            yield
    except BaseException as error:
        has_succeeded = isinstance(error, SystemExit) and not error.code
        if not received or received[0] == signal.SIGINT or has_succeeded:
            atexit.unregister(last)
        raise
    else:
        atexit.unregister(last)


@contextlib.contextmanager
def held_back(numbers: Iterable[int] = SIGNALS) -> Iterator[list[int]]:
    """Delay signals until the end of the block, so that they don't interrupt it half-way.

    Yields the list in which the delayed signals are collected.
    """
    waiting: list[int] = []
    chosen = [number for number in numbers if signal.getsignal(number) != signal.SIG_IGN]
    try:
        with handled(lambda number, _: waiting.append(number), chosen):
            yield waiting
    finally:
        for number in dict.fromkeys(waiting):
            signal.raise_signal(number)


def finalize_user_objects_at_exit() -> None:
    """Make sure that the files which user code has left open so far are flushed in the end.

    Commands otherwise skip garbage collection at exit (see `dynamo.cli`).
    """
    atexit.unregister(gc.freeze)
    # The collector finalizes a new file before its buffer, whose data is then lost. Surviving one
    # collection puts the two objects in the right order.
    gc.collect(0)


def prepare_server() -> None:
    """Set up signals and garbage collection for a long-running server.

    SIGHUP is turned into SIGTERM, which the server handles itself. Garbage collection, which
    `dynamo.cli.options` suppresses to speed up short commands, runs at its usual rate again.
    """
    gc.set_threshold(700, 10, 10)

    def end(_number: int, _frame: FrameType | None) -> None:
        _leave_terminal()
        signal.raise_signal(signal.SIGTERM)

    if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:
        signal.signal(signal.SIGHUP, end)


@contextlib.contextmanager
def handled(handler: Handler, numbers: Iterable[int]) -> Iterator[None]:
    """Install a signal handler during the block. Outside the main thread, do nothing."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    before = {number: signal.signal(number, handler) for number in numbers}
    try:
        yield
    finally:
        for number, restored in before.items():
            signal.signal(number, restored)


def _leave_terminal() -> None:
    """Redirect output to /dev/null: writing to a closed terminal is an error."""
    nowhere = os.open(os.devnull, os.O_RDWR)
    for stream in range(3):
        with contextlib.suppress(OSError):
            if stat.S_ISCHR(os.fstat(stream).st_mode):
                os.dup2(nowhere, stream)
    os.close(nowhere)


def _die_of(number: int) -> None:
    """Flush the output, and kill this process with the signal `number`."""
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(OSError, ValueError):
            stream.flush()
    signal.signal(number, signal.SIG_DFL)
    signal.raise_signal(number)
