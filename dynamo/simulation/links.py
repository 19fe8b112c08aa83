"""The clock, the ring and the links that a simulated client gives to its real `Router`."""

import math
from collections import Counter
from random import Random
from typing import Protocol

from dynamo.errors import DynamoError, Unreachable
from dynamo.protocol.messages import Envelope, Progress
from dynamo.simulation.slow_links import call_of
from dynamo.simulation.world import EPOCH_S, World
from dynamo.values.ring import Ring

PROBE_S = 0.3
"""How long a link considers its node down before it accepts requests again."""
RESET_S = 0.001
"""How long a link takes to notice that its connection was closed or refused."""


class ClientClock:
    """A client's view of virtual time. Its wall clock is `ahead_s` ahead of its monotonic clock."""

    def __init__(self, world: World, error_s: float) -> None:
        self._clock = world.clock
        self.ahead_s = EPOCH_S + error_s

    def monotonic(self) -> float:
        return self._clock.now

    def time(self) -> float:
        return self._clock.now + self.ahead_s


class LinkUser(Protocol):
    """The callbacks of a link, which are those of `dynamo.net.transport.link.Link`."""

    def prepare(self, envelope: Envelope) -> Envelope | None: ...

    def on_replies(self, replies: list[Envelope]) -> None: ...

    def on_lost(self, requests: list[Envelope], error: DynamoError) -> None: ...


class VirtualLink:
    """A client's link to the machine `address`.

    A request counts as lost after `Plan.patience_s`, unless the node is working on it or it is
    moving over a slow link. Its reply may still arrive later.
    """

    round_trip_s = 0.0

    def __init__(self, address: str, world: World, user: LinkUser, random: Random) -> None:
        self.address = address
        self._world = world
        self._user = user
        self._random = random
        self._queued: dict[int, Envelope] = {}
        self._open: dict[int, Envelope] = {}
        self._missing_replies: Counter[int] = Counter()
        """The number of replies due for each id. A real connection never duplicates a reply."""
        self._down_until = -math.inf

    @property
    def up(self) -> bool:
        return self._world.clock.now >= self._down_until

    @property
    def idle(self) -> bool:
        return not self.unanswered

    @property
    def backlog(self) -> int:
        return len(self._queued)

    @property
    def unanswered(self) -> int:
        return len(self._queued) + len(self._open)

    def has_queued(self, id: int) -> bool:
        return id in self._queued

    def is_receiving(self, id: int) -> bool:
        return id in self._open and self._world.network.is_arriving(call_of(self._open[id]))

    def send(self, requests: list[Envelope]) -> None:
        if not self._queued:
            self._world.clock.after(0.0, self._transmit)
        for request in requests:
            if request.message.id not in self._open:
                self._queued.setdefault(request.message.id, request)

    def receive(self, reply: Envelope) -> None:
        id = reply.message.id
        if not self._missing_replies[id]:
            return
        if not isinstance(reply.message, Progress):
            self._missing_replies[id] -= 1
            self._open.pop(id, None)
        self._user.on_replies([reply])

    def _transmit(self) -> None:
        world = self._world
        queued = self._queued
        self._queued = {}
        for request in filter(None, map(self._user.prepare, queued.values())):
            self._open[request.message.id] = request
            self._missing_replies[request.message.id] += 1
            world.network.send(request)
            if self._is_reset():
                world.clock.after(RESET_S, self._lose, request)
            else:
                world.clock.after(world.plan.patience_s, self._check, request)

    def _is_reset(self) -> bool:
        """Return whether the connection breaks at once. A running node receives the request."""
        world = self._world
        if world.machines[self.address].node is None:
            return self._random.random() < world.plan.resets
        return not world.network.calm and self._random.random() < world.plan.duplication

    def _check(self, request: Envelope) -> None:
        if self._open.get(request.message.id) is not request:
            return
        if self._world.network.is_under_way(request):
            self._world.clock.after(self._world.plan.patience_s, self._check, request)
        else:
            self._lose(request)

    def _lose(self, request: Envelope) -> None:
        if self._open.get(request.message.id) is not request:
            return
        del self._open[request.message.id]
        if not self._world.network.is_answering((request.sender, self.address)):
            self._down_until = self._world.clock.now + PROBE_S
        self._user.on_lost([request], Unreachable(f"{self.address} does not answer"))


class VirtualNodes:
    """A client's view of the cluster. Its ring stays outdated until `refresh` is called."""

    def __init__(self, world: World, user: LinkUser, random: Random) -> None:
        self._world = world
        self.links = {name: VirtualLink(name, world, user, random) for name in world.machines}
        self.addresses: list[str] = []
        self.application_until = math.inf if world.plan.application else 0.0
        self.favourites: list[str] = []
        self.near: frozenset[str] = frozenset()
        self.known: tuple[Ring, int] | None = None
        self.r = 0
        self.refresh()

    def refresh(self) -> None:
        self.ring = self._world.cluster.ring_state.reading
        self.known = self.ring, self.ring.n
        self.r = self.ring.quorum(self._world.plan.settings.r)
