"""Scripted simulation runs without any randomness.

One client and the faults follow a script, and all messages take the same time. Unlike a lucky seed,
a script still exposes its bug after the protocol changes.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from itertools import count
from typing import NamedTuple

from dynamo.protocol.messages import CommitPlan, Condition, Envelope, GetTreeRootsReply, StageChange
from dynamo.protocol.node import Node
from dynamo.simulation.client import VirtualClient
from dynamo.simulation.faults import key_of, stored_copies
from dynamo.simulation.history import Operation
from dynamo.simulation.network import both_ways
from dynamo.simulation.plan import Plan
from dynamo.simulation.run import simulate
from dynamo.simulation.workload import REST_S
from dynamo.simulation.world import Machine, World
from dynamo.values.cluster import Change, ChangeKind, Layout, Phase
from dynamo.values.versions import NOTHING_SEEN

KEY = "key1"


class Director:
    """The operations available to a script. Each call blocks until its operation has ended."""

    def __init__(self, world: World) -> None:
        self.world, self.machines = world, world.machines
        self._ids = count(1)
        self._client = VirtualClient("c1", world, self._ids, pause_s=0.01)

    def wait(self, for_s: float = 1.0) -> None:
        self.world.clock.run(for_s=for_s)

    def do(self, operation: Operation) -> None:
        self._client.follow(iter([operation]))
        self.world.clock.run(until=self._client.has_ended)

    def get(self, at: str, key: str = KEY) -> None:
        self.do(Operation("get", key, at_node=at))

    def put(self, at: str, key: str = KEY) -> None:
        """Write a new value with an empty context, so that it becomes a sibling."""
        self.do(Operation("put", key, self._new_value(), NOTHING_SEEN, at_node=at))

    def put_all(self, at: str) -> None:
        for key in self.world.plan.key_names:
            self.put(at, key)

    def replace(self, at: str, key: str = KEY, *, deletes: bool = False, **options: object) -> None:
        """Read a key, and write it with the context. `options` are fields of the `Operation`."""
        self.get(at, key)
        reading = self._client.readings[key]
        saw = tuple(version.written_at for version in reading.versions)
        kind, value = ("delete", None) if deletes else ("put", self._new_value())
        self.do(Operation(kind, key, value, reading.context, saw, at_node=at, **options))

    def _new_value(self) -> bytes:
        return b"value %d" % next(self._ids)

    def corrupt(self, name: str) -> None:
        """Flip a bit in the value of the machine's copy of `KEY`."""
        disk = self.machines[name].disk
        for disk_key, stored in stored_copies(disk).items():
            if key_of(disk_key) == KEY:
                disk.flip_bit(disk_key, 8 * stored.index(b"value"))

    def join_spares(self) -> None:
        """Start joining the spare nodes, and return once they are bootstrapping."""
        world = self.world
        world.network.receivers["operator"] = lambda envelope: True
        for name in world.plan.spare_names:
            change = Change(ChangeKind.JOIN, name, address=name)
            world.network.send(Envelope("operator", "n1", StageChange(next(self._ids), change)))
            self.wait()
        commit = CommitPlan(next(self._ids), world.cluster.ring_state.ring_version)
        world.history.changed_at.append(world.clock.now)
        world.network.send(Envelope("operator", "n1", commit))
        world.clock.run(until=lambda: world.cluster.ring_state.phase is Phase.BOOTSTRAPPING)


class Schedule(NamedTuple):
    plan: Plan
    script: Callable[[Director], None]

    def broken_rules(
        self, node_type: type[Node] = Node, machine_type: type[Machine] = Machine
    ) -> set[str]:
        run = simulate(self.plan, node_type, machine_type, self._work)
        return {violation.rule for violation in run.violations}

    def _work(self, world: World) -> None:
        director = Director(world)
        director.wait()
        self.script(director)
        for machine in world.machines.values():
            machine.start()
        director.wait(REST_S)


def schedule(**fields: object) -> Callable[[Callable[[Director], None]], Schedule]:
    """Return a decorator that turns a script into a `Schedule` with these `Plan` fields."""
    return partial(Schedule, Plan(1, steady=True, **fields))


NO_ANTI_ENTROPY = replace(Plan.settings, anti_entropy_s=0.0)


@schedule(keys=4)
def calm(run: Director) -> None:
    """Write, replace and delete keys without any fault."""
    for key in run.world.plan.key_names:
        run.put("n1", key)
        run.replace("n2", key, deletes=key == KEY)


@schedule()
def power_fails_everywhere(run: Director) -> None:
    run.put("n1")
    for machine in run.machines.values():
        machine.crash()
        machine.disk.crash()


def _miss_a_write(run: Director) -> None:
    """Make n3 miss a write, so that it restarts with a stale value."""
    run.put("n1")
    run.wait()
    run.machines["n3"].crash()
    run.replace("n1")
    run.wait(5.0)
    run.machines["n3"].start()


@schedule()
def a_stale_copy_is_read(run: Director) -> None:
    _miss_a_write(run)
    run.get("n3")


@schedule()
def a_stale_copy_is_left_to_anti_entropy(run: Director) -> None:
    _miss_a_write(run)


@schedule(settings=NO_ANTI_ENTROPY)
def a_stale_copy_is_left_to_read_repair(run: Director) -> None:
    _miss_a_write(run)


@schedule()
def a_delete_is_missed(run: Director) -> None:
    run.put("n1")
    run.wait()
    run.machines["n3"].crash()
    run.replace("n1", deletes=True)
    run.wait(5.0)


@schedule()
def a_node_writes_between_restarts(run: Director) -> None:
    for _ in range(3):
        run.put("n1")
        run.machines["n1"].crash()
        run.machines["n1"].start()
        run.wait()


@schedule()
def a_corrupt_copy_is_read(run: Director) -> None:
    run.put("n1")
    run.wait()
    run.corrupt("n1")
    for name in run.machines:
        run.get(name)


@schedule()
def a_corrupt_copy_is_written_to(run: Director) -> None:
    """Write a sibling to n1's corrupt copy while n2, which has the only intact copy, is down."""
    run.machines["n3"].crash()
    run.put("n1")
    run.wait(5.0)
    run.corrupt("n1")
    run.machines["n2"].crash()
    run.machines["n3"].start()
    run.put("n3")
    run.get("n3")


@schedule(keys=10, changes=1, settings=NO_ANTI_ENTROPY)
def new_members_are_a_quorum(run: Director) -> None:
    """Join three nodes, and read from n4 and n5 alone as soon as they use the new ring."""
    world, new = run.world, {"n4", "n5"}
    run.put_all("n1")
    run.join_spares()
    views = [run.machines[name].view for name in new]
    world.clock.run(until=lambda: all(new <= set(view.ring.members) for view in views))
    ways = both_ways(new, run.machines.keys() - new)
    world.network.block(ways)
    for key in world.plan.key_names:
        if new <= set(world.owners(key)):
            run.get("n4", key)
    world.network.unblock(ways)


@schedule(nodes=5, keys=10, settings=replace(NO_ANTI_ENTROPY, r=1, w=3))
def an_owner_returns_behind_a_cut(run: Director) -> None:
    """Write with w=3 while n3 is down, then make the first delivery of n3's hints fail."""
    world = run.world
    run.machines["n3"].crash()
    run.wait(5.0)
    run.put_all("n1")
    run.machines["n3"].start()
    others = [machine.node for name, machine in run.machines.items() if name != "n3"]
    world.clock.run(until=lambda: any("n3" in node.members.up for node in others))
    ways = both_ways(["n3"], run.machines.keys() - {"n3"})
    world.network.block(ways)
    run.wait(5.0)
    world.network.unblock(ways)


@schedule(settings=NO_ANTI_ENTROPY)
def a_stale_copy_outlives_the_value_that_replaced_it(run: Director) -> None:
    run.do(Operation("put", KEY, b"lasts", ttl_s=1000.0, ephemeral=True, at_node="n1"))
    run.wait()
    run.machines["n3"].crash()
    run.replace("n1", ttl_s=0.5, ephemeral=True)
    run.wait(10.0)
    run.machines["n3"].start()
    run.get("n3")


@schedule(settings=NO_ANTI_ENTROPY)
def a_node_that_missed_a_key_is_asked_to_create_it(run: Director) -> None:
    run.machines["n3"].crash()
    run.do(Operation("put", KEY, b"first", condition=Condition.ABSENT, at_node="n1"))
    run.wait(5.0)
    run.machines["n3"].start()
    run.do(Operation("put", KEY, b"second", condition=Condition.ABSENT, at_node="n3"))


@schedule(keys=30, changes=1, settings=NO_ANTI_ENTROPY)
def a_write_follows_the_bootstrap(run: Director) -> None:
    """Write a key after two new owners have copied it, and read it from these two alone."""
    world = run.world
    run.join_spares()
    spares = world.plan.spare_names
    ring = world.cluster.ring_state.final
    new_owners = {
        key: [name for name in ring.preference_list(key, ring.n) if name in spares][:2]
        for key in world.plan.key_names
    }
    key, readers = next(item for item in new_owners.items() if len(item[1]) == 2)
    [late] = [run.machines[name] for name in spares if name not in readers]
    world.network.receivers[late.name] = lambda envelope: (
        isinstance(envelope.message, GetTreeRootsReply) or late.receive(envelope)
    )
    run.wait(10.0)
    run.put("n1", key)
    world.network.receivers[late.name] = late.receive
    reader = run.machines[readers[0]]
    world.clock.run(until=lambda: reader.view.table.phase is not Phase.BOOTSTRAPPING)
    others = [machine for name, machine in run.machines.items() if name not in readers]
    for machine in others:
        machine.pause()
    run.get(reader.name, key)
    for machine in others:
        machine.resume()


@schedule(keys=10, settings=replace(NO_ANTI_ENTROPY, r=0, w=0))
def a_stale_owner_becomes_the_only_one(run: Director) -> None:
    """Reduce N to 1 after n3 has missed all writes, and read from n3 as soon as it is alone."""
    world, stale = run.world, run.machines["n3"]
    stale.crash()
    run.put_all("n1")
    run.wait(5.0)
    stale.start()
    run.wait()
    world.network.receivers["operator"] = lambda envelope: True
    commit = CommitPlan(0, world.cluster.ring_state.ring_version, Layout(1, ()))
    world.network.send(Envelope("operator", "n1", commit))
    world.clock.run(until=lambda: stale.view.ring.replicas == 1)
    ways = both_ways(["n3"], ["n1", "n2"])
    world.network.block(ways)
    for key in world.plan.key_names:
        if world.owners(key) == ("n3",):
            run.get("n3", key)
    world.network.unblock(ways)
