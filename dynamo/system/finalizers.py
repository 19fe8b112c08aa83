"""Runs blocking cleanup code from a finalizer without risking a deadlock."""

import gc
import threading
from collections.abc import Callable

event_loop_checks: list[Callable[[], bool]] = []
"""Functions that return whether the caller runs in an event loop, which must not wait."""


def finalize(dropped: object, function: Callable[..., object], *args: object) -> None:
    """Call `function`, which may block, from the `__del__` method of `dropped`.

    If the program has dropped its last reference, the call is made at once, so that it precedes
    whatever the program does next. But a collection of cycles can interrupt any code, which may
    hold a lock that `function` needs.
    """
    # Only the cycle collector marks an object as finalized before it calls `__del__`.
    if gc.is_finalized(dropped) or any(check() for check in event_loop_checks):
        in_a_thread(function, *args)
    else:
        function(*args)


def in_a_thread(function: Callable[..., object], *args: object) -> None:
    """Call `function`, which may block, from a finalizer.

    Python runs finalizers in any thread, perhaps in one that the store's client needs to finish its
    calls. So `function` runs in a new thread, unless this is the main thread.
    """
    if threading.current_thread() is threading.main_thread():
        function(*args)
    else:
        # By default, a thread that a daemon thread starts would be killed at exit.
        threading.Thread(target=function, args=args, daemon=False).start()
