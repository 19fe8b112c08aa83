"""The random operations of the simulated clients, and the course of a run."""

from collections.abc import Callable, Iterator
from functools import partial
from itertools import count
from random import Random

from dynamo.protocol.messages import Condition
from dynamo.protocol.requests.quorum import MIN_HASHED_KEYS
from dynamo.simulation.application import Application
from dynamo.simulation.client import Readings, VirtualClient
from dynamo.simulation.endless_faults import EndlessFaults
from dynamo.simulation.faults import Faults, Losses
from dynamo.simulation.few_copies import FewCopies
from dynamo.simulation.history import Operation
from dynamo.simulation.inspector import Inspector
from dynamo.simulation.operator import Operator
from dynamo.simulation.pieces import Pieces
from dynamo.simulation.plan import Plan, stream
from dynamo.simulation.world import World
from dynamo.values.cluster import RingState
from dynamo.values.ring import Ring

REST_S = 20.0
"""When faults have ended, all replicas must be equal within this time."""

CHANGES_S = 120.0
"""When faults have ended, all membership changes must be complete within this time."""

REPAIR_S = 3.0
"""How long the simulation continues after the final gets, so that read repair can finish."""

EPHEMERAL_SHARE = 0.3
"""The fraction of operations that use ephemeral keys, if the plan has such keys."""

EPHEMERAL_TTL_S = (0.3, 1.0, 3.0, 8.0)
"""The possible times to live of ephemeral values. All run out before the final checks."""

TTL_S = (0.2, 1.0, 4.0, 1000.0)
"""The possible times to live of non-ephemeral values."""

STREAM_PUTS = (4, 24)
"""The minimum and maximum number of puts in a stream."""

OPERATOR_IDS = 1 << 31
READER_IDS = 1 << 32
"""The first request id of the client that does the final reads, above the workload's ids."""


def random_script(plan: Plan, client: VirtualClient) -> Iterator[Operation]:
    """Yield random operations that conflict often, through blind puts and reused contexts."""
    random = stream(plan.seed, f"script {client.name}")
    special = stream(plan.seed, f"special {client.name}")
    reads = stream(plan.seed, f"reads {client.name}")
    streams = stream(plan.seed, f"streams {client.name}")
    batches = stream(plan.seed, f"batches {client.name}")
    for number in range(1, plan.operations + 1):
        ephemeral = plan.ephemeral_keys and special.random() < EPHEMERAL_SHARE
        key = random.choice(plan.ephemeral_names if ephemeral else plan.non_ephemeral_names)
        if reads.random() < plan.scans:
            yield Operation("scan", key, limit=reads.randint(1, 3))
            continue
        if not ephemeral and streams.random() < plan.streams:
            yield from _stream_of_puts(streams, key, f"{client.name}.{number}", plan)
        chosen = _choose(random, key, f"{client.name}.{number}".encode(), plan, client.readings)
        is_blind = chosen.kind != "list" and chosen.context is None
        chosen.with_neighbour = is_blind and random.random() < 0.5
        if chosen.kind == "delete" and ephemeral and special.random() < 0.9:
            # Turn most deletes of ephemeral keys into puts. A delete may leave an ordinary
            # tombstone, after which the key rejects ephemeral puts.
            chosen.kind = "put"
            chosen.value = f"{client.name}.{number}".encode()
        if chosen.kind == "get" and batches.random() < plan.batch_gets:
            chosen.batch = _batch_for(key, plan)
        if chosen.kind == "put":
            _add_options(chosen, special, plan, ephemeral=bool(ephemeral))
        yield chosen


def _batch_for(key: str, plan: Plan) -> tuple[str, ...]:
    """Return the other keys of `key`'s partition, and enough absent keys for a read by digest."""
    partition_of = Ring(("",) * plan.partitions).partition_of
    others = [k for k in plan.key_names if k != key and partition_of(k) == partition_of(key)]
    absent = [f"{{{key}}}absent{number}" for number in range(MIN_HASHED_KEYS - len(others) - 1)]
    return (*others, *absent)


def _stream_of_puts(random: Random, key: str, label: str, plan: Plan) -> Iterator[Operation]:
    """Yield blind puts of one key that the client does not wait for, as with `put_async`."""
    for number in range(random.randint(*STREAM_PUTS)):
        put = Operation("put", key, f"{label}.{number}".encode(), is_awaited=False)
        put.durable = random.random() >= plan.careless
        put.with_neighbour = random.random() < 0.3
        yield put


def _add_options(put: Operation, random: Random, plan: Plan, *, ephemeral: bool) -> None:
    """Give some puts a time to live or a condition."""
    if random.random() < plan.conditional:
        put.condition = Condition.ABSENT if put.context is None else Condition.UNCHANGED
        put.with_neighbour = False
    if ephemeral:
        put.ephemeral = True
        put.durable = random.random() < 0.2
        put.with_neighbour = False
        put.ttl_s = random.choice(EPHEMERAL_TTL_S)
    elif random.random() < plan.expiring:
        put.ttl_s = random.choice(TTL_S)


def _choose(random: Random, key: str, value: bytes, plan: Plan, readings: Readings) -> Operation:
    choice = random.random()
    durable = random.random() >= plan.careless
    if choice < 0.06:
        return Operation("list", "key", limit=random.randint(1, 3))
    if choice < 0.20:
        return Operation("put", key, value, durable=durable)
    if choice < 0.23:
        return Operation("delete", key, durable=durable)
    reading = readings.get(key)
    if reading is None or choice < 0.50:
        return Operation("get", key)
    if random.random() < 0.7:  # otherwise the context is used again, as by a careless program
        del readings[key]
    saw = tuple(version.written_at for version in reading.versions)
    if choice < 0.90:
        return Operation("put", key, value, reading.context, saw, durable)
    return Operation("delete", key, None, reading.context, saw, durable)


def final_script(plan: Plan, state: RingState) -> Iterator[Operation]:
    """Read all copies of each key, then read each key again, then list the keys at each node."""
    for key in plan.key_names:
        yield Operation("get", key, r=state.reading.replicas)
    for key in plan.key_names:
        yield Operation("get", key)
    for name in state.members:
        yield Operation("list", "key", limit=2, at_node=name)


def work(world: World) -> None:
    """Run the clients while injecting faults, then end the faults and let the cluster settle."""
    ids = count(1)
    losses = Losses(world)
    faults = Faults(world, losses)
    operator = Operator(world, losses, count(OPERATOR_IDS))
    endless = EndlessFaults(world)
    pieces = Pieces(world)
    few_copies = FewCopies(world)
    inspector = Inspector(world)
    if world.plan.application:
        Application(world)
    clients = [
        VirtualClient(name, world, ids, world.plan.pause_s) for name in world.plan.client_names
    ]
    watcher = VirtualClient("watcher", world, ids, pause_s=0.001)
    for client in clients:
        client.on_end = partial(_read_during_stream, watcher)
        client.follow(random_script(world.plan, client))
    clock = world.clock
    faults_last_s = world.plan.faults_last_s
    clock.run(until=lambda: clock.now > faults_last_s)
    for client in *clients, watcher:
        clock.run(until=client.has_ended)
    faults.end()
    if world.plan.endless_full or world.plan.endless_slow:
        _outlast(world, endless, faults, lambda: operator.working or bool(losses.absent))
    clock.run(until=lambda: not operator.working and not losses.absent, for_s=CHANGES_S)
    clock.run(for_s=REST_S)
    if world.plan.late_losses:
        faults.lose_records()
        clients[0].follow(Operation("get", key) for key in world.plan.key_names)
        clock.run(until=clients[0].has_ended)
        clock.run(for_s=REST_S)
    world.violations += inspector.check()
    world.violations += few_copies.check()
    if world.plan.pieces:
        world.violations += pieces.check()


def _read_during_stream(watcher: VirtualClient, put: Operation) -> None:
    """Read a key as soon as a put of a stream has succeeded, before the later puts have ended."""
    if put.succeeded and not put.is_awaited and not watcher.working:
        watcher.follow(iter([Operation("get", put.key)]))


def _outlast(
    world: World, faults: EndlessFaults, brief: Faults, is_changing: Callable[[], bool]
) -> None:
    """Check that the cluster settles while disks stay full or slow, and only then repair them."""
    faults.renew()
    deadline = world.clock.now + CHANGES_S
    while world.clock.now < deadline:
        world.clock.run(for_s=REPAIR_S)
        if not any(faults.missing_progress()) and (faults.blocks_changes() or not is_changing()):
            break
    world.violations += faults.missing_progress()
    if not is_changing():
        with brief.without_cut_handoffs():  # the puts expect that all members can be reached
            world.clock.run(for_s=REPAIR_S)  # an earlier cut ends, and is noticed
            world.violations += faults.refused_puts()
    faults.end()


def read_back(world: World) -> None:
    """Read and list all keys after the faults have ended, and wait for read repair."""
    reader = VirtualClient("reader", world, count(READER_IDS), pause_s=0.0)
    reader.follow(final_script(world.plan, world.cluster.ring_state))
    world.clock.run(until=reader.has_ended)
    world.clock.run(for_s=REPAIR_S)
