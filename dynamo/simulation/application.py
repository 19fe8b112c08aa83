"""A simulated application whose requests never stop and always miss their latency target.

Nodes therefore throttle bulk work for the whole run, and the usual checks show that repairs
and transfers still finish.
"""

from itertools import count

from dynamo.protocol.messages import PAGE_LIMIT, Envelope, Get, Item, ListKeys, Put
from dynamo.simulation.world import World

NAME = "app"
FIRST_ID = 1 << 33
"""The application's first request id, which is above the ids of all other clients."""
INTERVAL_S = 0.07
"""The time between requests, just short enough for a node to notice an active application."""
KEYS = 8
PAGES_EVERY = 8
PAGES = 6
"""The number of listing requests sent with every `PAGES_EVERY`-th request while faults last.

They use up a node's capacity for bulk work, so the other clients' requests have to wait.
"""


class Application:
    """A client that gets and puts its own keys at one node, without waiting for replies."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._ids = count(FIRST_ID)
        self._random = world.plan.stream(NAME)
        world.network.receivers[NAME] = lambda envelope: True
        world.clock.after(0.0, self._send, 0)

    def _send(self, number: int) -> None:
        world = self._world
        id = next(self._ids)
        key = f"{NAME}{self._random.randrange(KEYS)}"
        request = Get(id, (key,)) if number % 4 else Put(id, (Item(key, b""),), world.wall)
        world.network.send(Envelope(NAME, world.running[0], request, is_application=True))
        if number % PAGES_EVERY == 0 and not world.network.calm:
            self._list(self._random.choice(world.running))
        world.clock.after(INTERVAL_S, self._send, number + 1)

    def _list(self, node: str) -> None:
        timeout_s = self._world.plan.settings.timeout_s
        for _ in range(PAGES):
            page = ListKeys(next(self._ids), NAME, "", PAGE_LIMIT, timeout_s=timeout_s)
            self._world.network.send(Envelope(NAME, node, page, may_wait_s=timeout_s))
