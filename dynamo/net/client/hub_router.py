"""Runs a `Router` in a client's hub, the thread that owns the sockets."""

import time
from collections.abc import Sequence
from itertools import count
from random import SystemRandom

import gevent
import gevent.event

from dynamo.errors import NotPermitted, Unreachable
from dynamo.net.client.presence import Presence
from dynamo.net.client.ring_refresh import RingRefresh
from dynamo.net.client.router import TICK_S, Router
from dynamo.net.transport.connection import KeyRefused
from dynamo.net.transport.sockets import SocketContext
from dynamo.net.transport.supervision import supervised
from dynamo.protocol.messages import ZstdStage
from dynamo.store import Neighbourhood

FIRST_BATCH_ID = 1 << 62
"""Request ids of the router's own batches and later rounds start here; the client's are lower."""
PAUSE_S = 1.0
"""The most time between two ticks that counts towards timeouts.

A longer gap means that the process was stopped, as by Ctrl-Z, and could not receive replies.
"""


class HubRouter(Router):
    """A router with the real clock, real links, and greenlets that call `route` and `tick`."""

    def __init__(
        self,
        client_id: str,
        seeds: Sequence[str],
        prefer: str | None,
        context: SocketContext,
        relay: str = "",
    ) -> None:
        self._ring_refresh = RingRefresh(
            client_id,
            seeds,
            prefer,
            self.on_replies,
            self.on_lost,
            self.on_ring_change,
            self._on_unexpected,
            self.prepare,
            context,
            relay,
        )
        self.presence = Presence(client_id, self._ring_refresh, context, relay)
        self._work = gevent.event.Event()
        next_id = count(FIRST_BATCH_ID).__next__
        chance = SystemRandom().random
        super().__init__(client_id, self._ring_refresh, time, chance, next_id, self._work.set)
        loops = self._keep_ticking, self._keep_routing
        self._greenlets = [supervised(loop, self._on_unexpected) for loop in loops]

    @property
    def round_trip_s(self) -> float:
        """The round-trip time to the most distant node in use. Thread-safe."""
        links = self._ring_refresh.links.copy()
        return max([link.round_trip_s for link in links.values()], default=0.0)

    @property
    def writes_zstd(self) -> bool:
        return self._ring_refresh.zstd is ZstdStage.WRITTEN

    def neighbourhood(self) -> Neighbourhood:
        """Return the members that are near, and those that are down. Thread-safe."""
        links = self._ring_refresh.links.copy()
        down = frozenset(node for node, link in links.items() if not link.up)
        return Neighbourhood(self._ring_refresh.near - down, down)

    def has_async_calls(self) -> bool:
        """Return whether there are unfinished asynchronous calls that are certain to end.

        In a program patched by gevent, an exception from a signal handler may have killed the
        greenlet that times them out. Waiting for them could then hang.
        """
        return self._async_bytes > 0 and all(self._greenlets)

    def close(self, reason: str) -> None:
        """Fail all waiting and later calls with `reason`, and close the connections."""
        self._closed = reason
        for greenlet in self._greenlets:
            greenlet.kill()
        for id in list(self._open):
            self._settle(id, Unreachable(reason))
        self.presence.close()
        self._ring_refresh.close()

    def _on_unexpected(self, error: BaseException, node: str | None = None) -> None:
        """Fail the calls that an unexpected error may have left half-handled.

        If the link to `node` raised the error, calls that wait for other nodes are not affected.
        """
        for operation in list(self._open.values()):
            asked = self._open.get(operation.sent_as, operation).asked
            if node is None or asked.keys() <= {node}:
                what = f"{operation.name} of {operation.key!r}"
                failure = Unreachable(f"{what} met an unexpected error in this client: {error!r}")
                failure.__cause__ = error
                self._settle(operation.request.id, failure)

    def _keep_routing(self) -> None:
        while True:
            self._work.wait()
            self._work.clear()
            self.route()

    def _keep_ticking(self) -> None:
        now = time.monotonic()
        while True:
            gevent.sleep(TICK_S)
            before = now
            now = time.monotonic()
            if (paused_s := now - before - PAUSE_S) > 0:
                for op in self._open.values():
                    op.deadline = min(op.deadline + paused_s, now + op.timeout_s)
            if refused := self._ring_refresh.refused:
                kind = NotPermitted if isinstance(refused, KeyRefused) else Unreachable
                for id in list(self._open):
                    self._settle(id, kind(str(refused)))
            self.tick(now)
