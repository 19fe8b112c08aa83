"""Limits the gateway's memory by making uploads and downloads take turns with large buffers.

A transfer needs about 12 MB to be fast, and there may be thousands of transfers. A *lane* is
a permit to hold such buffers, and a *turn* is the period for which a transfer holds a lane.
While another lane is free, a turn lasts as long as its client keeps up. Otherwise a turn is
short and ends as soon as its client causes a wait, so slow clients can't keep others out.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress

LANES = 16
TURN_BYTES = 16 << 20
"""When all lanes are taken, a transfer gives up its lane after moving this many bytes."""
TURN_WAIT_S = 0.05
"""When all lanes are taken, a transfer gives up its lane after this total wait for its client."""
MAX_WAIT_S = 5.0
"""A transfer gives up its lane after a single wait of this length, even if other lanes are free."""


class Turn:
    """The period for which a transfer holds a lane. `is_crowded` tells if all lanes are taken."""

    def __init__(self, is_crowded: Callable[[], bool]) -> None:
        self.is_crowded = is_crowded
        self.moved_bytes = 0
        self._waited_s = 0.0
        self._has_stalled = False

    @property
    def is_over(self) -> bool:
        is_used_up = self.moved_bytes >= TURN_BYTES or self._waited_s >= TURN_WAIT_S
        return self._has_stalled or (is_used_up and self.is_crowded())

    async def wait(self, for_client: Callable[[], Awaitable[None]]) -> None:
        """Wait until `for_client` returns, or the turn `is_over`."""
        began_at = time.monotonic()
        before_s = self._waited_s
        is_done = False
        while not is_done and not self.is_over:
            with suppress(TimeoutError):
                async with asyncio.timeout(TURN_WAIT_S):
                    await for_client()
                is_done = True
            waited_s = time.monotonic() - began_at
            self._waited_s = before_s + waited_s
            self._has_stalled = waited_s >= MAX_WAIT_S


class Lanes:
    """The permits to hold large buffers, granted to transfers in the order of their requests."""

    def __init__(self) -> None:
        self._free = asyncio.Semaphore(LANES)

    @asynccontextmanager
    async def turn(self) -> AsyncIterator[Turn]:
        async with self._free:
            yield Turn(self._free.locked)
