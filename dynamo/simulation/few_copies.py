"""A simulated program that puts ordinary values with a lower `n`, and keeps reading them.

Until anti-entropy spreads such a value, only the first owners have it. It must stay readable with
the same `n` while members join and leave.
"""

from collections.abc import Iterator
from itertools import count

from dynamo.protocol.messages import Envelope, Get, GetReply, Item, Put, PutReply
from dynamo.simulation.world import World
from dynamo.simulation.writes import Violation
from dynamo.values.cluster import Phase

NAME = "thrifty"
FIRST_ID = 1 << 40
INTERVAL_S = 0.1
"""The time between two reads during a membership change."""


class FewCopies:
    """Writes `plan.few_copies` keys once each, with `n=1` or `n=2`."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._random = world.plan.stream(NAME)
        self._ids = count(FIRST_ID)
        self._unanswered: dict[int, Put | Get] = {}
        self._stored: list[Put] = []
        """The puts that owners have acknowledged without the help of a fallback."""
        self._violations: list[Violation] = []
        world.network.receivers[NAME] = self._receive
        for number in range(world.plan.few_copies):
            at = self._random.uniform(0.0, world.plan.faults_last_s)
            world.clock.after(at, self._put, f"few{number}", 1 + number % 2)
        if world.plan.few_copies:
            world.clock.after(INTERVAL_S, self._read)

    def _put(self, key: str, n: int) -> None:
        self._send(Put(next(self._ids), (Item(key, b"1"),), self._world.wall, n=n))

    def _read(self) -> None:
        world = self._world
        is_changing = world.cluster.ring_state.phase is not Phase.STABLE
        if is_changing and world.plan.settings.n == 1:
            chosen = self._stored  # the old owner soon delivers a value that the new owner lacks
        elif self._stored and (is_changing or self._random.random() < 0.1):
            chosen = [self._random.choice(self._stored)]
        else:
            chosen = []
        for put in chosen:
            self._send(Get(next(self._ids), put.keys, n=put.n))
        world.clock.after(INTERVAL_S, self._read)

    def _send(self, request: Put | Get) -> None:
        self._unanswered[request.id] = request
        node = self._random.choice(self._world.running)
        self._world.network.send(Envelope(NAME, node, request))

    def _receive(self, envelope: Envelope) -> bool:
        reply = envelope.message
        request = self._unanswered.get(reply.id)
        if isinstance(request, Put) and isinstance(reply, PutReply):
            del self._unanswered[reply.id]
            lists = self._world.write_lists(request.key)
            if all(set(owners[: request.n]) <= set(reply.nodes) for owners in lists):
                self._stored.append(request)
        elif request and isinstance(reply, GetReply) and not reply.siblings[0].values:
            text = f"a get with n={request.n} found nothing at {self._world.clock.now:.4f}"
            self._violations.append(Violation("hidden copy", request.key, text))
        return True

    def check(self) -> Iterator[Violation]:
        """Check that no get has missed a value, unless a fault may have destroyed its copies."""
        world = self._world
        if not world.plan.loses_data and not any(m.destroyed for m in world.machines.values()):
            yield from self._violations
