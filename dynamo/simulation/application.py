"""An application that never pauses, and is always late. Bulk work yields to it for the whole run,
so the usual checks show that repair and transfers end all the same."""

from itertools import count

from dynamo.protocol.messages import PAGE_LIMIT, Envelope, Get, Item, ListKeys, Put
from dynamo.simulation.world import World

NAME = "app"
FIRST_ID = 1 << 33
"""Above the request ids of all other clients."""
INTERVAL_S = 0.07
"""Just enough requests to count as an application."""
KEYS = 8
PAGES_EVERY, PAGES = 8, 6
"""While faults last, every so many requests come with so many pages of a long listing. These fill a
node's window, so the requests of the other clients wait."""


class Application:
    """Gets and puts keys of its own at one node, without waiting for the replies."""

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
