"""Simulated tools, which query nodes and send invalid requests while faults are injected."""

import json
from collections.abc import Iterator

from dynamo.protocol.messages import (
    Condition,
    DropCorrupt,
    DropEphemeral,
    ErrorReply,
    FetchHints,
    Get,
    GetRing,
    Item,
    ListKeys,
    ListKeysReply,
    ListProposals,
    Put,
    Round,
)
from dynamo.simulation.caller import Caller
from dynamo.simulation.plan import MAX_PARTITIONS
from dynamo.simulation.world import World
from dynamo.simulation.writes import Violation
from dynamo.values.ring import ACCEPTED

DELIMITER = "1"
"""A delimiter that makes a listing return the keys key1, key10, key11, ... as one group."""

INVALID_REQUESTS: tuple[tuple[type, dict[str, object]], ...] = (
    (Put, {"items": (), "written_at": 1.0}),
    (Put, {"items": (), "written_at": 1.0, "condition": Condition.ABSENT}),
    (Put, {"items": (Item(ACCEPTED + "key1", b""),), "written_at": 1.0}),
    (Get, {"keys": ()}),
    (Get, {"keys": ("key1",), "r": 100}),
    (Get, {"keys": ("key1", "key2"), "round": Round(0, 0, 0, 1.0)}),
    (Get, {"keys": ("key1",), "round": Round(-1, 0, 0, 1.0)}),
    (ListKeys, {"prefix": "", "after": "", "limit": 0}),
    (ListKeys, {"prefix": "", "after": "", "limit": 1, "r": 100}),
    (ListKeys, {"prefix": "", "after": "", "limit": 1, "partition": MAX_PARTITIONS}),
    (DropCorrupt, {"key": "never written"}),
    (DropEphemeral, {"prefix": ""}),
)
"""The class and the fields of requests that a node must refuse in any state."""


class Inspector:
    """Inspects a random node `plan.inspections` times. No inspection may harm the node."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._caller = Caller("tool", world)
        self._random = world.plan.stream("inspector")
        self._invalid: list[int] = []
        for _ in range(world.plan.inspections):
            world.clock.after(self._random.uniform(0.0, world.plan.faults_last_s), self._inspect)

    def _inspect(self) -> None:
        name = self._random.choice(self._world.running)
        if node := self._world.machines[name].node:
            json.dumps(node.status(node.now, node.wall))
        self._caller.send(name, GetRing)
        self._caller.send(name, FetchHints, "key1")
        self._caller.send(name, ListProposals, "key")
        self._caller.send(name, ListKeys, "key", "", 5, delimiter=DELIMITER)
        kind, fields = self._random.choice(INVALID_REQUESTS)
        self._invalid.append(self._caller.send(name, kind, **fields))

    def check(self) -> Iterator[Violation]:
        """Check that invalid requests were refused, and that listings were grouped."""
        for id, reply in self._caller.replies.items():
            if id in self._invalid and not isinstance(reply, ErrorReply):
                yield Violation("invalid request", "", f"it was answered with {reply}")
            if isinstance(reply, ListKeysReply) and any(DELIMITER in k[:-1] for k in reply.keys):
                yield Violation("wrong list", "key", f"{reply.keys} are not grouped")
