"""Runs blocking cleanup code from a finalizer without risking a deadlock."""

import gc
import sys
import threading
from collections.abc import Callable
from functools import partial

event_loop_checks: list[Callable[[], bool]] = []
"""Functions that return whether the caller runs in an event loop, which must not wait."""

# These two `gc` callbacks take (phase, info). They are builtins, because Python would run signal
# handlers in a Python function, and then ignore the KeyboardInterrupt of Ctrl-C.
_own_phases = threading.local()
"""The `info` of this thread's latest "start" and "stop" of a collection, as attributes."""
_latest_phase = Exception("stop", {})
"""Holds the latest (phase, info) of any thread as its `args`. It is never raised."""
if threading.local.__module__ == "_thread":  # gevent's replacement is not safe in a collection
    gc.callbacks.append(partial(setattr, _own_phases))
    gc.callbacks.append(partial(Exception.__init__, _latest_phase))


def finalize(dropped: object, function: Callable[..., object], *args: object) -> None:
    """Call `function`, which may block, from the `__del__` method of `dropped`.

    If the program has dropped its last reference, the call is made at once, so that it precedes
    whatever the program does next. But a collection of cycles can interrupt any code, which may
    hold a lock that `function` needs. So during a collection the call is made in a new thread,
    except in the main thread at exit, when Python no longer waits for new threads.

    If gevent has patched `threading` before this module is imported, a collection is noticed only
    if it has examined `dropped`, and not if a young cycle held an older object.
    """
    # Only the cycle collector marks an object as finalized before it calls `__del__`.
    is_collected = gc.is_finalized(dropped) or _is_collecting()
    if sys.is_finalizing():  # no other thread or event loop runs any more
        function(*args)
    elif is_collected and threading.main_thread().is_alive():
        _start_thread(function, *args)
    elif is_collected or any(check() for check in event_loop_checks):
        in_a_thread(function, *args)
    else:
        function(*args)


def _is_collecting() -> bool:
    """Return whether a collection of cycles is running in this thread."""
    return _latest_phase.args[1] is getattr(_own_phases, "start", None)


def in_a_thread(function: Callable[..., object], *args: object) -> None:
    """Call `function`, which may block, from a finalizer.

    Python runs finalizers in any thread, perhaps in one that the store's client needs to finish its
    calls. So `function` runs in a new thread, unless this is the main thread.
    """
    if threading.current_thread() is threading.main_thread():
        function(*args)
    else:
        _start_thread(function, *args)


def _start_thread(function: Callable[..., object], *args: object) -> None:
    # By default, a thread that a daemon thread starts would be killed at exit.
    threading.Thread(target=function, args=args, daemon=False).start()
