"""Decides when a message can be sent without copying it.

A copy triples the CPU time of a large put. But pyzmq frees zero-copy messages in its own thread,
which it starts on first use. Under gevent's monkey patching that thread can block the whole
program, and during interpreter shutdown it may fail to start.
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
    """Unregister pyzmq's exit handler, which would free messages that a client is still sending."""
    from zmq.utils.garbage import gc

    if handler := getattr(gc, "_atexit", None):
        atexit.unregister(handler)
