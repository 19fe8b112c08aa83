"""Pauses a client's background thread."""

import threading
from contextlib import contextmanager


@contextmanager
def sent_together(client):
    """Stop the client's thread, so that it finds all calls of the `with` block at once."""
    may_continue = threading.Event()
    client._hub.post(may_continue.wait)
    try:
        yield
    finally:
        may_continue.set()
