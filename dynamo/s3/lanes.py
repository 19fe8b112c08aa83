"""The right to hold large buffers, which transfers have in turns.

A transfer needs some 12 MB to be fast, and there may be thousands. Only those in a lane have such
buffers. While a lane is free, a turn lasts as long as its client keeps up. Else it is short, and
ends as soon as the client makes it wait, so slow clients can't keep others out.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress

LANES = 16
TURN_BYTES = 16 << 20
TURN_WAIT_S = 0.05
"""While no lane is free, a turn moves so many bytes, and waits so long for its client in all."""
LONGEST_WAIT_S = 5.0
"""A single wait of this length ends any turn."""


class Turn:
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
            self._waited_s, self._has_stalled = before_s + waited_s, waited_s >= LONGEST_WAIT_S


class Lanes:
    """Transfers get them in the order in which they ask."""

    def __init__(self) -> None:
        self._free = asyncio.Semaphore(LANES)

    @asynccontextmanager
    async def turn(self) -> AsyncIterator[Turn]:
        async with self._free:
            yield Turn(self._free.locked)
