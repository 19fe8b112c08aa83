"""Runs blocking cleanup code from a finalizer without risking a deadlock."""

import threading
from collections.abc import Callable


def in_a_thread(function: Callable[..., object], *args: object) -> None:
    """Call `function`, which may block, from a finalizer.

    Python runs finalizers in any thread, perhaps in one that the store's client needs to finish its
    calls. So `function` runs in a new thread, unless this is the main thread.
    """
    if threading.current_thread() is threading.main_thread():
        function(*args)
    else:
        threading.Thread(target=function, args=args).start()
