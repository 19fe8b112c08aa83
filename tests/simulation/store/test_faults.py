"""Each kind of simulated fault takes effect, and later ends."""

from collections.abc import Iterable
from dataclasses import replace
from itertools import count

import pytest

from dynamo.disk.contract import Write, copy_key
from dynamo.disk.record import Copy, encode
from dynamo.protocol.messages import Envelope, Ping, Pong
from dynamo.protocol.node import Node, StepResult
from dynamo.simulation.client import VirtualClient
from dynamo.simulation.faults import Losses
from dynamo.simulation.history import Operation
from dynamo.simulation.network import Clock, Note, Passage
from dynamo.simulation.plan import FAULTS, Plan
from dynamo.simulation.workload import work
from dynamo.simulation.world import World
from dynamo.values.versions import EMPTY, update


def world_with(kind: str, amount: int = 6, node_type: type[Node] = Node) -> World:
    plan = replace(Plan(seed=5, nodes=4), operations=40, keys=6)
    world = World(replace(plan, **{kind: amount}), node_type)
    work(world)
    return world


def notes(world: World) -> list[str]:
    return [event.text for event in world.trace if isinstance(event, Note)]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "begins", "ends"),
    [
        ("crashes", "crashes", "starts"),
        ("restarts", "loses its saved hash trees", "starts"),
        ("outages", "crashes", "starts"),
        ("blackouts", "crashes", "starts"),
        ("torn_logs", "has a torn log", "starts"),
        ("cuts", "is cut off", "no longer: is cut off"),
        ("splits", "are cut off from", "no longer: "),
        ("one_way_cuts", "receives nothing from", "no longer: receives nothing from"),
        ("broken_links", "is cut off from", "no longer: is cut off from"),
        ("slowdowns", "late with each step", "is on time again"),
        ("pauses", "is paused", "resumes"),
        ("clock_jumps", "has a clock error of", "has a correct clock"),
        ("full_disks", "replaces its node, read-only", "replaces its node"),
        ("bit_flips", "has a corrupt record of key", ""),
        ("old_disks", "gets an old copy of its disk", "starts"),
    ],
)
def test_each_kind_of_fault_is_injected_and_later_ends(kind: str, begins: str, ends: str) -> None:
    world = world_with(kind)
    texts = notes(world)[4:]  # skip the initial start of each machine
    first = next(index for index, text in enumerate(texts) if begins in text)
    assert any(ends in text for text in texts[first:])
    assert all_nodes_are_connected(world)
    assert all(machine.wall_error_s == 0.0 for machine in world.machines.values())


def all_nodes_are_connected(world: World) -> bool:
    names, begin = world.plan.node_names, len(world.trace)
    for name in names:
        for other in names:
            world.network.send(Envelope(name, other, Ping(1)))
    world.clock.run(for_s=1.0)
    pongs = [e for e in world.trace[begin:] if isinstance(e, Passage) and e.fate == ""]
    return sum(isinstance(e.envelope.message, Pong) for e in pongs) == len(names) ** 2


def test_each_kind_of_fault_is_a_field_of_the_plan_and_occurs_in_some_seeds() -> None:
    drawn = [Plan.of_seed(seed) for seed in range(1, 60)]
    for kind in FAULTS:
        amounts = {getattr(plan, kind) for plan in drawn}
        assert 0 in amounts
        assert len(amounts) > 1


def pongs(world: World, name: str) -> int:
    """Return how many of the pings with IDs 0 to 2 a node has answered."""
    passages = (event for event in world.trace if isinstance(event, Passage))
    sent = [passage.envelope.message for passage in passages if passage.envelope.sender == name]
    return sum(isinstance(message, Pong) and message.id < 3 for message in sent)


# Machines ----------------------------------------------------------------------------------------


def test_a_paused_machine_receives_everything_when_it_resumes() -> None:
    world = World(Plan(seed=1))
    machine = world.machines["n1"]
    machine.pause()
    for number in range(3):
        world.network.send(Envelope("n2", "n1", Ping(number)))
    world.clock.run(for_s=1.0)
    assert pongs(world, "n1") == 0
    machine.resume()
    world.clock.run(for_s=1.0)
    assert pongs(world, "n1") == 3


def test_node_sees_the_wall_clock_of_its_machine() -> None:
    times: list[float] = []

    class Listens(Node):
        def step(self, envelopes: Iterable[Envelope], now: float, wall: float) -> StepResult:
            if self.name == "n1":
                times.append(wall)
            return super().step(envelopes, now, wall)

    world = World(Plan(seed=1), Listens)
    world.machines["n1"].set_clock(-7200.0)
    world.network.send(Envelope("n2", "n1", Ping(1)))
    world.clock.run(for_s=1.0)
    assert times[0] == 1_000_000.0
    assert 1_000_000.0 - 7200.0 < times[1] < 1_000_000.0 - 7199.0


def test_full_disk_rejects_commits_until_space_is_freed() -> None:
    world = World(Plan(seed=1))
    world.clock.run(for_s=1.0)  # wait until the nodes have connected
    before = {name: machine.disk.snapshot() for name, machine in world.machines.items()}
    for machine in world.machines.values():
        machine.fill_disk()
    client = VirtualClient("c1", world, count(1), pause_s=0.0)
    client.follow(iter([Operation("put", "key1", b"1"), Operation("get", "key1")]))
    world.clock.run(for_s=5.0)
    assert before == {name: machine.disk.snapshot() for name, machine in world.machines.items()}
    assert "replaces its node, read-only" in notes(world)
    for machine in world.machines.values():
        machine.free_disk()
    client.follow(iter([Operation("put", "key1", b"2")]))
    world.clock.run(for_s=5.0)
    assert [op.succeeded for op in world.history.operations] == [False, True, True]


def test_a_put_to_a_full_disk_is_answered_immediately() -> None:
    """The client does not have to wait for its timeout."""
    world = World(Plan(seed=1))
    world.clock.run(for_s=1.0)  # wait until the nodes have connected
    world.machines["n1"].fill_disk()
    client = VirtualClient("c1", world, count(1), pause_s=0.0)
    client.follow(iter([Operation("put", "key1", b"1", at_node="n1")]))
    world.clock.run(until=lambda: not client.working)
    assert world.history.operations[0].ended_at is not None
    assert world.clock.now < 1.5


# Injected data loss ------------------------------------------------------------------------------


def store(world: World, *names: str) -> bytes:
    disk_key = copy_key(world.cluster.ring_state.reading.partition_of("key1"), "key1")
    copy = encode(Copy("", update(EMPTY, None, "a", b"1", 1.0)))
    for name in names:
        world.machines[name].disk.commit([Write(disk_key, copy)], sync=True)
    return disk_key


def test_fault_injection_spares_other_copies_until_lost_data_is_repaired() -> None:
    world = World(Plan(seed=1))
    disk_key = store(world, "n1", "n2", "n3")
    stored = {disk_key: world.machines["n1"].disk.snapshot()[disk_key]}
    losses = Losses(world)
    assert losses.may_lose("n1", stored)
    losses.lose("n1", stored)
    world.machines["n1"].disk.flip_bit(disk_key, 100)
    assert world.stored_copies("key1")["n1"] == EMPTY
    assert losses.may_lose("n1", stored)
    assert not losses.may_lose("n2", stored)
    store(world, "n1")
    assert losses.may_lose("n2", stored)


def test_the_clock_runs_until_a_condition_holds_or_for_a_time() -> None:
    clock, happened = Clock(), list[int]()
    for second in range(1, 6):
        clock.after(second, happened.append, second)
    clock.run(for_s=2.5)
    assert happened == [1, 2]
    clock.run(until=lambda: len(happened) == 4)
    assert happened == [1, 2, 3, 4]
    clock.run()
    assert happened == [1, 2, 3, 4, 5]
    clock.run(for_s=2.0)
    assert clock.now == 7.0
