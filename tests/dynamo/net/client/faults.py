"""Pauses a client's background thread, or changes its clock."""

import threading
import time
from contextlib import contextmanager
from types import SimpleNamespace

import pytest


@contextmanager
def sent_together(client):
    """Stop the client's thread, so that it finds all calls of the `with` block at once."""
    may_continue = threading.Event()
    client._hub.post(may_continue.wait)
    try:
        yield
    finally:
        may_continue.set()


@contextmanager
def clock_ahead(module="dynamo.net.client.client", by_s=3600.0):
    clock = SimpleNamespace(time=lambda: time.time() + by_s, monotonic=time.monotonic)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(f"{module}.time", clock)
        yield
