"""The simulated clients and their random operations.

Each client performs one operation at a time. It tries another node after a timeout, or when
a node with a slow disk gives its request back.
"""

from collections.abc import Callable, Iterator
from itertools import count
from random import Random

import msgspec

from dynamo.protocol.messages import (
    Condition,
    Envelope,
    ErrorReply,
    Get,
    GetReply,
    Item,
    ListKeys,
    ListKeysReply,
    Message,
    Progress,
    Put,
    PutReply,
    repeated,
    with_dots,
)
from dynamo.protocol.overtaken import OvertakenPut
from dynamo.protocol.requests.pending import is_overdue
from dynamo.simulation.application import Application
from dynamo.simulation.direct_reads import DirectRead
from dynamo.simulation.endless_faults import EndlessFaults
from dynamo.simulation.faults import Faults, Losses
from dynamo.simulation.history import Operation
from dynamo.simulation.inspector import Inspector
from dynamo.simulation.operator import Operator
from dynamo.simulation.pieces import Pieces
from dynamo.simulation.plan import Plan, stream
from dynamo.simulation.world import EPOCH_S, World
from dynamo.values.cluster import RingState
from dynamo.values.versions import Siblings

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

RING_REFRESH_SHARE = 0.2
"""The fraction of direct reads that first update the client's ring, which is often outdated."""

OPERATOR_IDS = 1 << 31
READER_IDS = 1 << 32
"""The first request id of the client that does the final reads, above the workload's ids."""

Readings = dict[str, Siblings]
"""The result of a client's latest get of each key."""


class VirtualClient:
    """A simulated client that performs a script of operations, one at a time.

    The script is an iterator, so it can base later operations on the results in `readings`.
    """

    def __init__(self, name: str, world: World, ids: Iterator[int], pause_s: float) -> None:
        self.name = name
        self.readings: Readings = {}
        self._world = world
        self._ids = ids
        self._pause_s = pause_s
        self._random = world.plan.stream(f"client {name}")
        skew_s = world.plan.clock_skew_s
        self._clock_ahead_s = EPOCH_S + self._random.uniform(-skew_s, skew_s)
        self._operation: Operation | None = None
        self._sent: list[int] = []
        """The ids of the current operation's requests whose replies are still accepted."""
        self._put: Put | None = None
        """The latest request of the current write, or None if the operation is a read."""
        self._direct_read: DirectRead | None = None
        self._ring = world.cluster.ring_state.reading
        self.working = False
        world.network.receivers[name] = self.receive

    def follow(self, script: Iterator[Operation]) -> None:
        self._script = script
        self.working = True
        self._rest()

    def has_ended(self) -> bool:
        """Return whether all operations of the script have ended."""
        return not self.working

    def receive(self, envelope: Envelope) -> bool:
        operation = self._operation
        message = envelope.message
        if operation is None or message.id not in self._sent:
            return True  # ignore a late or duplicate reply
        if isinstance(message, Progress):
            return True  # this client's deadline is fixed, so progress does not extend it
        if self._direct_read:
            self._take_direct_reply(operation, self._direct_read, envelope)
        elif isinstance(message, ListKeysReply):
            self._take_page(operation, message)
        elif isinstance(message, GetReply) and operation.kind == "get":
            self._end_get(operation, message.siblings[0])
        elif isinstance(message, PutReply) and self._put:
            self._take_put_reply(operation, self._put, message)
        elif is_overdue(message):
            self._take_back(operation, message)
        elif isinstance(message, ErrorReply):
            self._take_error(operation, message)
        else:
            self._end(operation, False)
        return True

    def _rest(self) -> None:
        pause_s = self._random.expovariate(1 / self._pause_s) if self._pause_s else 0.0
        self._world.clock.after(pause_s, self._begin)

    def _begin(self) -> None:
        operation = next(self._script, None)
        if operation is None:
            self.working = False
            return
        operation.client = self.name
        self._world.history.begin(operation, self._world.clock.now, self._clock_ahead_s)
        self._operation = operation
        self._put = self._first_try(operation) if operation.kind in ("put", "delete") else None
        self._rounds = OvertakenPut(operation.began_at, self._random.random)
        self._nodes = [operation.at_node] if operation.at_node else self.nodes_for(operation)
        self._given_back = 0
        if operation.is_direct:
            self._read_directly(operation)
        else:
            self._ask(operation, "")

    def _read_directly(self, operation: Operation) -> None:
        world = self._world
        if self._random.random() < RING_REFRESH_SHARE:
            self._ring = world.cluster.ring_state.reading
        owners = self._ring.preference_list(operation.key, self._ring.n)
        asked = self._random.sample(owners, self._ring.quorum(world.plan.settings.r))
        request = Get(next(self._ids), (operation.key,), asked=tuple(asked))
        self._direct_read = DirectRead(request)
        self._sent = [request.id]
        for node in asked:
            world.network.send(Envelope(self.name, node, request))
        world.clock.after(
            world.plan.patience_s, self._use_coordinator, operation, self._direct_read
        )

    def _take_direct_reply(self, operation: Operation, read: DirectRead, reply: Envelope) -> None:
        read.add(reply)
        if not read.has_ended:
            return
        copy = read.agreed_copy()
        if copy is None:
            self._use_coordinator(operation, read)
        else:
            self._direct_read = None
            self._end_get(operation, copy)

    def _use_coordinator(self, operation: Operation, read: DirectRead) -> None:
        """Send a get to a coordinator, unless its direct read has already ended."""
        if self._direct_read is read:
            self._direct_read = None
            self._sent = []
            operation.is_direct = False
            self._ask(operation, "")

    def nodes_for(self, operation: Operation) -> list[str]:
        """Return up to three random nodes, which the operation tries in turn."""
        running = self._world.running
        return self._random.sample(running, min(3, len(running)))

    def _ask(self, operation: Operation, after: str) -> None:
        """Send the operation, or the request for its next page, to the next node."""
        now = self._world.clock.now
        limit_s = self._world.plan.settings.timeout_s
        remaining_s = operation.began_at + limit_s - now
        if remaining_s <= 0:
            self._end(operation, False)
            return
        id = next(self._ids)
        if self._put and self._sent:
            self._put = repeated(self._put)
        # A listing accepts only the newest reply, as an older one may be for another page.
        self._sent = [id] if operation.kind in ("list", "scan") else [*self._sent, id]
        request = self._request(operation, id, after, remaining_s)
        self._after = after
        may_return = self._world.plan.slow_disks > 0 and self._given_back < len(self._nodes) - 1
        may_wait_s = remaining_s / 2 if self._world.plan.application else 0.0
        envelope = Envelope(self.name, self._nodes[0], request, may_return, may_wait_s=may_wait_s)
        self._world.network.send(envelope)
        self._nodes = self._nodes[1:] + self._nodes[:1]
        patience_s = min(self._world.plan.patience_s, remaining_s)
        if self._put and self._random.random() < self._world.plan.duplication:
            patience_s = 0.0  # resend at once, as a client does after losing its connection
        self._world.clock.after(patience_s, self._try_next_node, id, after)

    def _try_next_node(self, id: int, after: str) -> None:
        if self._operation is not None and self._sent and self._sent[-1] == id:
            self._ask(self._operation, after)

    def _request(self, operation: Operation, id: int, after: str, timeout_s: float) -> Message:
        if self._put:
            return msgspec.structs.replace(self._put, id=id, timeout_s=timeout_s)
        key = operation.key
        if operation.kind == "list":
            return ListKeys(id, key, after, operation.limit, timeout_s=timeout_s)
        if operation.kind == "scan":
            partition = self._ring.partition_of(key)
            return ListKeys(
                id, "key", after, operation.limit, timeout_s=timeout_s, partition=partition
            )
        other_key = self._world.neighbour_of(key, same_partition=True)
        keys = (key, other_key) if operation.with_neighbour else (key,)
        return Get(id, keys, r=operation.r, timeout_s=timeout_s)

    def _first_try(self, operation: Operation) -> Put:
        key = operation.key
        other_key = self._world.neighbour_of(key, same_partition=False)
        # The checked key comes last, to catch a node that treats a batch like its first key.
        keys = (other_key, key) if operation.with_neighbour else (key,)
        return Put(
            0,
            tuple([Item(name, operation.value, operation.context) for name in keys]),
            operation.written_at,
            durable=operation.durable,
            expires_at=operation.expires_at,
            ephemeral=operation.ephemeral,
            condition=operation.condition,
            first_try=True,
        )

    def _take_put_reply(self, operation: Operation, put: Put, reply: PutReply) -> None:
        if operation.key in put.keys:
            operation.nodes = reply.nodes
            operation.lists = self._world.write_lists(operation.key)
        now = self._world.clock.now
        following = self._rounds.next_round(put, reply, now, now + self._clock_ahead_s)
        self._put = self._world.history.next_round(operation, reply, following)
        if self._put:
            self._sent = []
            self._ask(operation, "")
        else:
            self._end(operation, operation.key not in self._rounds.unknown)

    def _take_error(self, operation: Operation, error: ErrorReply) -> None:
        if error.concerns_one_key and operation.with_neighbour:  # ask again for the key alone
            operation.with_neighbour = False
            if self._put:
                self._put = msgspec.structs.replace(self._put, items=self._put.items[-1:])
            self._ask(operation, "")
        else:
            operation.refusal = error.reason
            self._end(operation, False)

    def _take_back(self, operation: Operation, reply: ErrorReply) -> None:
        self._given_back += 1
        self._sent.remove(reply.id)
        if self._put:
            self._put = with_dots(self._put if reply.is_unwritten else repeated(self._put), reply)
        self._ask(operation, self._after)

    def _take_page(self, operation: Operation, page: ListKeysReply) -> None:
        operation.listed += page.keys
        operation.scanned.update(zip(page.keys, page.summaries))
        if page.after:
            self._ask(operation, page.after)
        else:
            self._end(operation, True)

    def _end_get(self, operation: Operation, copy: Siblings) -> None:
        operation.siblings = copy
        self.readings[operation.key] = copy
        self._end(operation, True)

    def _end(self, operation: Operation, succeeded: bool) -> None:
        operation.succeeded = succeeded
        operation.ended_at = self._world.clock.now
        self._operation = None
        self._sent = []
        self._rest()


def random_script(plan: Plan, client: VirtualClient) -> Iterator[Operation]:
    """Yield random operations that conflict often, through blind puts and reused contexts."""
    random = stream(plan.seed, f"script {client.name}")
    special = stream(plan.seed, f"special {client.name}")
    reads = stream(plan.seed, f"reads {client.name}")
    for number in range(1, plan.operations + 1):
        ephemeral = plan.ephemeral_keys and special.random() < EPHEMERAL_SHARE
        key = random.choice(plan.ephemeral_names if ephemeral else plan.non_ephemeral_names)
        if reads.random() < plan.scans:
            yield Operation("scan", key, limit=reads.randint(1, 3))
            continue
        chosen = _choose(random, key, f"{client.name}.{number}".encode(), plan, client.readings)
        chosen.is_direct = chosen.kind == "get" and reads.random() < plan.direct_reads
        is_blind = chosen.kind != "list" and chosen.context is None
        chosen.with_neighbour = is_blind and random.random() < 0.5
        if chosen.kind == "delete" and ephemeral and special.random() < 0.9:
            # Turn most deletes of ephemeral keys into puts. A delete may leave an ordinary
            # tombstone, after which the key rejects ephemeral puts.
            chosen.kind = "put"
            chosen.value = f"{client.name}.{number}".encode()
        if chosen.kind == "put":
            _add_options(chosen, special, plan, ephemeral=bool(ephemeral))
        yield chosen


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
    inspector = Inspector(world)
    if world.plan.application:
        Application(world)
    clients = [
        VirtualClient(name, world, ids, world.plan.pause_s) for name in world.plan.client_names
    ]
    for client in clients:
        client.follow(random_script(world.plan, client))
    clock = world.clock
    faults_last_s = world.plan.faults_last_s
    clock.run(until=lambda: clock.now > faults_last_s)
    for client in clients:
        clock.run(until=client.has_ended)
    faults.end()
    if world.plan.endless_full or world.plan.endless_slow:
        _outlast(world, endless, lambda: operator.working or bool(losses.absent))
    clock.run(until=lambda: not operator.working and not losses.absent, for_s=CHANGES_S)
    clock.run(for_s=REST_S)
    world.violations += inspector.check()
    if world.plan.pieces:
        world.violations += pieces.check()


def _outlast(world: World, faults: EndlessFaults, is_changing: Callable[[], bool]) -> None:
    """Check that the cluster settles while disks stay full or slow, and only then repair them."""
    faults.renew()
    deadline = world.clock.now + CHANGES_S
    while world.clock.now < deadline:
        world.clock.run(for_s=REPAIR_S)
        if not any(faults.missing_progress()) and (faults.blocks_changes() or not is_changing()):
            break
    world.violations += faults.missing_progress()
    if not is_changing():
        world.violations += faults.refused_puts()
    faults.end()


def read_back(world: World) -> None:
    """Read and list all keys after the faults have ended, and wait for read repair."""
    reader = VirtualClient("reader", world, count(READER_IDS), pause_s=0.0)
    reader.follow(final_script(world.plan, world.cluster.ring_state))
    world.clock.run(until=reader.has_ended)
    world.clock.run(for_s=REPAIR_S)
