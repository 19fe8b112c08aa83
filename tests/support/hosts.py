"""Simulates a second host that uses the same shared disk."""

import contextlib
import fcntl
import os
from collections.abc import Iterator

import pytest


@contextlib.contextmanager
def on_another_host(*, shares_locks: bool = False) -> Iterator[None]:
    """Change the host name for the `with` block.

    Unless `shares_locks` is true, every `flock` succeeds, as on Lustre with `localflock`.
    """
    system, name, *rest = os.uname()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "uname", lambda: os.uname_result((system, f"{name}-2", *rest)))
        if not shares_locks:
            patch.setattr(fcntl, "flock", lambda *_: None)
        yield
