"""When a call can be sent without a copy, which would triple the processor time of a large put.

pyzmq frees such messages in a thread of its own, which it starts with the first one. Under gevent's
patches that thread can block the whole program, and while Python exits it may not start.
"""

import atexit
import functools
import threading

from gevent.monkey import is_module_patched
from zmq import COPY_THRESHOLD


def needs_copy(message: bytes) -> bool:
    if len(message) < COPY_THRESHOLD:  # pyzmq copies these anyway
        return True
    if is_module_patched("threading") or not threading.main_thread().is_alive():
        return True
    _keep_thread_at_exit()
    return False


@functools.cache
def _keep_thread_at_exit() -> None:
    """pyzmq's exit handler would free the messages of the puts that a client is still finishing."""
    from zmq.utils.garbage import gc

    if handler := getattr(gc, "_atexit", None):
        atexit.unregister(handler)
