"""A simulated job, which writes ephemeral values with a single replica, and drops some of them.

These *pieces* don't expire during the run, so membership changes must hand them off.
"""

from collections.abc import Iterator

from dynamo.disk.contract import COPIES, HINTS
from dynamo.protocol.messages import DropEphemeral, Item, Put, PutReply
from dynamo.simulation.caller import Caller
from dynamo.simulation.faults import key_of
from dynamo.simulation.world import World
from dynamo.simulation.writes import Violation

KEPT = "piece/kept/"
DROPPED = "piece/dropped/"
TTL_S = 1e9
"""The pieces' time to live, which exceeds every clock error."""


class Pieces:
    """Makes `plan.pieces` puts under each of the two prefixes while faults are injected."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._caller = Caller("job", world)
        self._random = world.plan.stream("pieces")
        self._puts: dict[str, int] = {}
        """The request id of each kept piece's put."""
        for number in range(world.plan.pieces):
            # Most pieces are written early, so that they must move in the first change.
            at = world.plan.faults_last_s * self._random.random() ** 3
            world.clock.after(at, self._work, number)

    def _work(self, number: int) -> None:
        kept = [f"{KEPT}{{{number}}}{letter}" for letter in "abc"]  # a batch in one partition
        self._puts |= dict.fromkeys(kept, self._put(kept))
        self._put([f"{DROPPED}{{{number}}}"])
        if self._random.random() < 0.3:
            self._caller.send(self._random.choice(self._world.running), DropEphemeral, DROPPED)

    def _put(self, keys: list[str]) -> int:
        wall = self._world.wall
        options = {"n": 1, "ephemeral": True, "expires_at": wall + TTL_S}
        items = tuple([Item(key, b"1") for key in keys])
        return self._caller.send(self._world.owners(keys[0])[0], Put, items, wall, **options)

    def check(self) -> Iterator[Violation]:
        """Repeat the drop in the settled cluster, and check that exactly the kept pieces remain."""
        world = self._world
        for name in world.cluster.ring_state.live:
            self._caller.call(name, DropEphemeral, DROPPED)
            machine = world.machines[name]
            for key in map(key_of, machine.disk_keys(COPIES) + machine.disk_keys(HINTS)):
                if key.startswith(DROPPED):
                    yield Violation("undropped piece", key, f"{name} still stores it")
        if world.plan.loses_data or any(machine.destroyed for machine in world.machines.values()):
            return
        for key, id in self._puts.items():
            is_stored = any(copy.values for copy in world.stored_copies(key).values())
            if isinstance(self._caller.replies.get(id), PutReply) and not is_stored:
                yield Violation("lost piece", key, "it was acknowledged, but no owner stores it")
