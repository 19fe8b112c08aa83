"""Simulates clients that use compare-and-set on a few keys while faults are injected.

The history of each key must be linearizable. After the faults, a client without competitors
must succeed, and all Paxos records must eventually be reaped.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from itertools import count

from dynamo.disk.contract import COPIES, key_of_copy
from dynamo.protocol.messages import (
    Completeness,
    DropCorrupt,
    Envelope,
    ErrorReply,
    Get,
    Item,
    KeyRequest,
    Put,
    RoundReply,
    Verdict,
)
from dynamo.protocol.node import Node
from dynamo.protocol.paxos.caller import Call, Doubts
from dynamo.simulation.faults import Faults, Losses
from dynamo.simulation.inspector import Inspector
from dynamo.simulation.limits import limits_of
from dynamo.simulation.linearizability import State, Transition, is_linearizable
from dynamo.simulation.operator import Operator
from dynamo.simulation.plan import Plan
from dynamo.simulation.workload import CHANGES_S, OPERATOR_IDS
from dynamo.simulation.world import NodeMaker, World
from dynamo.values import register
from dynamo.values.ring import RECORDS

TIMEOUT_S = 2.0
REAPING_EVERY = 10
"""One seed in this many reaps Paxos records while its clients are still working."""
WRONG_CLOCK_S = 300.0
CALM_S = 10.0
"""The fault-free time after which all delayed messages have arrived and all nodes vote again."""


@dataclass
class Registers:
    """The combined observations of all compare-and-set clients in a run."""

    histories: dict[str, list[Transition]] = field(default_factory=lambda: defaultdict(list))
    values: dict[str, State] = field(default_factory=lambda: {register.ABSENT: None})
    """The value of each register version that some client has read or written."""
    verdicts: Counter[Verdict] = field(default_factory=Counter)
    conflicts: list[tuple[Transition, str]] = field(default_factory=list)
    """The refused writes, each with the version that it found in place of the expected one.

    That version's value may become known only later, so `violations` fills it in.
    """
    ids: Iterator[int] = field(default_factory=lambda: count(1))

    def violations(self, world: World) -> list[str]:
        problems = []
        for transition, version in self.conflicts:
            # A refused write acts as a read of the version that it found. If that version's
            # writer never received a reply, its value may be unknown, and the read is optional.
            transition.is_certain = version in self.values
            transition.before = transition.after = self.values.get(version)
        for key, history in self.histories.items():
            if not is_linearizable(history):
                lines = "".join(f"\n  {op}" for op in history)
                problems.append(f"seed {world.plan.seed}: {key} is not linearizable:{lines}")
        return problems


class RegisterClient:
    """A simulated compare-and-set client, which uses the real client's Paxos logic (`Call`)."""

    def __init__(self, name: str, world: World, seen: Registers) -> None:
        self.name = name
        self.verdict: Verdict | None = Verdict.YES
        """The outcome of the latest call: None while it is in progress, `AGAIN` if it timed out."""
        self.versions: dict[str, str] = defaultdict(str)
        """The latest version of each key that this client knows."""
        self.left = 0
        """The number of random calls that this client has yet to finish."""
        self.timeout_s = TIMEOUT_S
        self.patience_s = world.plan.patience_s
        """How long each try waits for a reply. `timeout_s` limits the whole call."""
        self._world = world
        self._seen = seen
        self._random = world.plan.stream(f"register client {name}")
        self.skew_s = self._random.uniform(-1, 1) * world.plan.clock_skew_s
        self._doubts = Doubts()
        self._open: dict[str, list[Transition]] = defaultdict(list)
        """This client's writes with an unknown outcome."""
        self._on_reply: dict[int, Callable[[object], None]] = {}
        world.network.receivers[name] = self._receive

    def read(self, key: str, via: str = "", settle: bool = False) -> None:
        self._call(Get(0, (key,)), "", via, settle)

    def write(self, key: str, version: str, value: State, ttl_s: float = 0, via: str = "") -> None:
        """Start a compare-and-set, through the node `via` or else through random nodes."""
        expires_at = ttl_s and self._wall() + ttl_s
        self._call(Put(0, (Item(key, value),), self._wall(), expires_at=expires_at), version, via)
        if value is not None and ttl_s:
            # Model the expiry as an optional delete, which wrong clocks may bring forward.
            plan = self._world.plan
            now = self._world.clock.now
            early_s = 2 * plan.clock_skew_s + plan.settings.clock_slack_s
            self._seen.histories[key].append(Transition(now + ttl_s - early_s, value, None))

    def work(self, operations: int) -> None:
        """Schedule this many random calls, each after a random pause."""
        self.left = operations
        self._world.clock.after(self._random.expovariate(1 / self._world.plan.pause_s), self._next)

    def _next(self) -> None:
        random = self._random
        key = random.choice(self._world.plan.non_ephemeral_names)
        kind = random.choice(("read", "write", "write", "write", "lease", "delete"))
        value = None if kind == "delete" else f"{self.name}.{self.left}".encode()
        if kind == "read":
            self.read(key)
        else:
            self.write(key, self.versions[key], value, ttl_s=0.5 if kind == "lease" else 0)

    # One call ------------------------------------------------------------------------------------

    def _call(self, request: KeyRequest, version: str, via: str, settle: bool = False) -> None:
        clock = self._world.clock
        self.verdict = None
        call_id = next(self._seen.ids)
        call = Call(request, version, call_id, self._doubts, self._wall, self._now, settle)
        written = request.items[0].value if isinstance(request, Put) else None
        transition = Transition(clock.now, self._seen.values.get(version, b"unknown"), written)
        if isinstance(request, Put):
            self._seen.histories[request.key].append(transition)
            self._open[request.key].append(transition)

        def send() -> None:
            if clock.now > transition.began_at + self.timeout_s:
                # Drop a put that certainly wrote nothing, so that reading it is a violation.
                if isinstance(request, Put) and not call.may_have_written:
                    self._seen.histories[request.key].remove(transition)
                self._end(Verdict.AGAIN)
                return
            id = next(self._seen.ids)
            self._on_reply[id] = on_reply
            node = via or self._random.choice(self._world.running)
            self._world.network.send(Envelope(self.name, node, call.next_request(id)))
            clock.after(self.patience_s, self._answer, id, None)

        def on_reply(reply: object) -> None:
            is_ended = isinstance(reply, RoundReply | ErrorReply) and call.is_ended_by(reply)
            if is_ended and isinstance(reply, RoundReply):
                self._record(request, transition, reply)
                self._end(reply.verdict)
            else:
                clock.after(0.05 * self._random.random(), send)

        send()

    def _record(self, request: KeyRequest, transition: Transition, reply: RoundReply) -> None:
        key = request.key
        seen = self._seen
        now = self._world.clock.now
        for settled in [transition, *self._open.pop(key, ())]:
            settled.ended_at = now
        if reply.verdict is Verdict.UNKNOWN:
            return
        transition.is_certain = True
        self.versions[key] = reply.version
        if reply.verdict is Verdict.NO:
            seen.conflicts.append((transition, reply.version))
            if reply.version not in seen.values:
                self.versions[key] = register.ABSENT
            return
        if isinstance(request, Get):
            transition.before = transition.after = next(iter(reply.copy.values), None)
            seen.histories[key].append(transition)
        seen.values[reply.version] = transition.after

    def _end(self, verdict: Verdict) -> None:
        self.verdict = verdict
        self._seen.verdicts[verdict] += 1
        if self.left > 1:
            self.work(self.left - 1)
        else:
            self.left = 0

    def _receive(self, envelope: Envelope) -> bool:
        self._answer(envelope.message.id, envelope.message)
        return True

    def _answer(self, id: int, reply: object) -> None:
        if on_reply := self._on_reply.pop(id, None):
            on_reply(reply)

    def _now(self) -> float:
        return self._world.clock.now

    def _wall(self) -> float:
        return self._world.wall + self.skew_s


def plan_of_seed(seed: int) -> Plan:
    """Return the store simulation's plan for `seed`, changed to few keys and high contention."""
    plan = Plan.of_seed(seed)
    if seed % REAPING_EVERY == 0 or plan.fast_clocks:
        # Call durations, message delays and clock errors must all be below `reap_after_s`.
        plan = replace(plan.soon_reaped(), bad_blocks=0)  # they would prevent reaping
        settings = replace(plan.settings, reap_after_s=3.0, anti_entropy_s=1.0)
        plan = replace(plan, settings=settings, faults_last_s=30.0, slow_links=0, lost_domains=0)
        return replace(plan, keys=4, clients=2, operations=8, pause_s=4.0, absent_disks=0)
    if seed % 3:
        plan = replace(plan, clock_skew_s=WRONG_CLOCK_S, full_disks=seed % 7 + 1)
    return replace(plan, keys=1 + seed % 2, clients=3, operations=12, pause_s=0.15)


def simulate(plan: Plan, node_type: NodeMaker = Node) -> tuple[Registers, list[str]]:
    """Run a plan, and return the clients' observations and a description of each violation."""
    with limits_of(plan):
        return _run(World(plan, node_type))


def _run(world: World) -> tuple[Registers, list[str]]:
    plan = world.plan
    seen = Registers()
    losses = Losses(world)
    clock = world.clock
    faults = Faults(world, losses)
    operator = Operator(world, losses, count(OPERATOR_IDS))
    inspector = Inspector(world)
    clients = [RegisterClient(name, world, seen) for name in plan.client_names]
    for client in clients:
        client.work(plan.operations)
    clock.run(until=lambda: clock.now > plan.faults_last_s and not any(c.left for c in clients))
    faults.end()
    clock.run(until=lambda: not operator.working and not losses.absent, for_s=CHANGES_S)

    unread = [
        key for key in plan.non_ephemeral_names if not _is_read_at_last(world, clients[0], key)
    ]
    problems = [f"seed {plan.seed}: {key} can't be read without faults" for key in unread]
    problems += [f"seed {plan.seed}: {violation}" for violation in inspector.check()]
    if not _lone_caller_succeeds(world, seen, plan.non_ephemeral_names[0]):
        problems.append(f"seed {plan.seed}: a lone caller fails without faults")
    if plan.settings.reap_after_s < CHANGES_S:
        clock.run(for_s=8 * plan.settings.reap_after_s)
        problems += [f"seed {plan.seed}: {left!r} is not reaped" for left in records_in(world)]
    return seen, problems + seen.violations(world)


def _is_read_at_last(world: World, reader: RegisterClient, key: str) -> bool:
    """Return whether a linearizable read of `key` eventually succeeds.

    Retries are needed because a node whose disk was swapped does not vote in Paxos for some
    rounds of anti-entropy.
    """
    for attempt in range(30):
        reader.read(key)
        world.clock.run(until=lambda: reader.verdict is not None)
        if reader.verdict is Verdict.YES:
            return True
        if attempt == 20:  # the nodes have had time to repair whatever they can
            _give_up_records(world, reader.name, key)
    return False


def _give_up_records(world: World, sender: str, key: str) -> None:
    """Act like `dynamo give-up` if the nodes can't rule out that a Paxos record is lost.

    That is so if one owner's record is corrupt, another has lost its disk, and the third is behind.
    """
    owners = {name: node for name in world.owners(key) if (node := world.machines[name].node)}
    partition = next(iter(owners.values())).view.partition_of(key)
    states = {name: node.bootstrap.completeness(partition) for name, node in owners.items()}
    for name, node in owners.items():
        others = {state for other, state in states.items() if other != name}
        if others == {Completeness.LACKING, Completeness.BEHIND}:
            for record in node.corruption.keys:
                if record.startswith(RECORDS) and node.view.partition_of(record) == partition:
                    world.network.send(Envelope(sender, name, DropCorrupt(0, record)))


def _lone_caller_succeeds(world: World, seen: Registers, key: str) -> bool:
    """Return whether a client without competitors can delete, write and again delete `key`.

    The client has the slowest allowed clock, and writes through the key's first owner, as the
    real client does. It first settles the key, because another client's write with an unknown
    outcome could still take effect, and would then be a competitor.
    """
    caller = RegisterClient("lone", world, seen)
    caller.skew_s = -world.plan.clock_skew_s
    caller.timeout_s = caller.patience_s = CALM_S
    world.clock.run(for_s=CALM_S)
    caller.read(key, settle=True)
    world.clock.run(until=lambda: caller.verdict is not None)
    for value in None, b"lone", None:
        caller.write(key, caller.versions[key], value, via=world.owners(key)[0])
        world.clock.run(until=lambda: caller.verdict is not None)
        if caller.verdict is not Verdict.YES:
            return False
    return True


def records_in(world: World) -> list[str]:
    """Return the keys of the Paxos records that remain on the disks of live members."""
    disks = (world.machines[name].disk for name in world.cluster.ring_state.live)
    keys = (key_of_copy(disk_key) for disk in disks for disk_key, _ in disk.scan(*COPIES))
    return [key for key in keys if key.startswith(RECORDS)]
