"""A randomized model of ring changes, with real `Gossiper`s on an unreliable network.

The network loses, reorders and duplicates messages. The model tracks the writes to one partition.

Two invariants must always hold. A write quorum in any node's view overlaps a read quorum in any
other node's view. And no read of R copies misses an acknowledged write, even after a bootstrap.
"""

from collections.abc import Iterable
from functools import cache
from itertools import combinations, count
from random import Random

import pytest

from dynamo.disk.contract import MemoryDisk
from dynamo.disk.write_batch import WriteBatch
from dynamo.protocol.admission.controller import Controller
from dynamo.protocol.cluster.failure_detector import FailureDetector
from dynamo.protocol.cluster.gossip import Gossiper, load
from dynamo.protocol.cluster.view import View
from dynamo.protocol.component import NodeContext
from dynamo.protocol.messages import ClearPlan, CommitPlan, Envelope, ErrorReply, StageChange
from dynamo.protocol.settings import Settings
from dynamo.values.cluster import Change, ChangeKind, Phase, initial_state
from dynamo.values.ring import Ring
from tests.support import lengths

N, R, W = 3, 2, 2
PARTITIONS = 8
PARTITION = 0
"""The partition whose writes the model tracks."""
SETTINGS = Settings(n=N, r=R, w=W, gossip_s=1.0)


@cache
def read_that_misses(reading: Ring, writing: tuple[Ring, ...]) -> set[str] | None:
    """Return a read quorum that is disjoint from some write quorum of each ring, or None."""
    for partition in range(PARTITIONS):
        lists = [ring.partition_owners(partition, N) for ring in writing]
        owners = reading.partition_owners(partition, N)
        for read in combinations(owners, min(R, len(owners))):
            if all(len({*owners} - {*read}) >= min(W, len(owners)) for owners in lists):
                return {*read}
    return None


class Node:
    """A gossiper, its disk, and the writes that the node stores for the tracked partition."""

    def __init__(self, name: str, names: Iterable[str], random: Random) -> None:
        self.name = name
        self.random = random
        self.founding = initial_state({name: f"{name}:1" for name in names}, PARTITIONS, N)
        self.disk = MemoryDisk()
        self.held: set[int] = set()
        self.filling: set[int] = set()
        self.running = False
        self.start(0.0)

    def start(self, now: float) -> None:
        self.running = True
        staging = self.staging = WriteBatch(self.disk)
        self.view = View(self.name, load(staging) or self.founding)
        ids, life = count(1).__next__, self.random.getrandbits(38)
        members = FailureDetector(self.name, self.view.members, SETTINGS, ids)
        self.catching_up: set[int] = set()
        self.gossip = Gossiper(
            NodeContext(
                self.view, staging, SETTINGS, members, life, lambda: 0.0, iter([ids]), Controller()
            ),
            f"{self.name}:1",
            begin_fill=self.filling.update,
            begin_rebuild=self.filling.update,
            lacks_any=lambda: bool(self.filling),
            catch_up=self.catching_up.update,
            filling=lambda: self.filling | self.catching_up,
            endangers_replicas=lambda ring_state: False,
            has_old_copies=lambda: False,
        )
        self.step([], now)

    def step(self, envelopes: Iterable[Envelope], now: float) -> list[Envelope]:
        sent: list[Envelope] = []
        for envelope in envelopes:
            removed = envelope.sender in self.view.table.removed
            if not removed or type(envelope.message).__name__ == "Gossip":
                message, gossip = envelope.message, self.gossip
                sent += gossip.handlers.get(type(message), gossip.on_reply)(envelope, now)
        sent += self.gossip.tick(now)
        writes, sync = self.staging.take()
        self.disk.commit(writes, sync=sync)
        return sent

    @property
    def coordinates(self) -> bool:
        """Whether the node coordinates requests. Nodes outside the read ring only forward them."""
        return self.running and self.gossip.settled and self.name in self.view.ring.members

    @property
    def is_whole(self) -> bool:
        return PARTITION not in self.filling and self.running


class World:
    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.now = 0.0
        first, self.spare = ["n1", "n2", "n3", "n4"], ["n5", "n6", "n7"]
        self.nodes = {name: Node(name, first, self.random) for name in first}
        self.under_way: list[Envelope] = []
        self.acknowledged: set[int] = set()
        self.next_write = count(1)
        self.in_flight: list[tuple[str, int, set[str]]] = []
        self.dead: set[str] = set()
        """The nodes that an operator has removed. They are never restarted."""
        self.epochs = 0
        self.story: list[str] = []

    # Random events -------------------------------------------------------------------------------

    def some_event(self) -> None:
        events = [
            (30, self.deliver),
            (6, self.pass_time),
            (4, self.begin_write),
            (10, self.store),
            (5, self.fill),
            (2, self.change),
            (2, self.depart),
            (0.3, self.crash),
            (1, self.restart),
            (2, self.lose),
            (2, self.repeat),
        ]
        weights = [weight for weight, _ in events]
        self.random.choices([event for _, event in events], weights)[0]()

    def deliver(self) -> None:
        if self.under_way:
            place = self.random.randrange(len(self.under_way))
            envelope = self.under_way.pop(place)
            self.step(envelope.receiver, envelope)

    def lose(self) -> None:
        if self.under_way:
            self.under_way.pop(self.random.randrange(len(self.under_way)))

    def repeat(self) -> None:
        if self.under_way:
            self.under_way.append(self.random.choice(self.under_way))

    def pass_time(self) -> None:
        self.now += self.random.choice([0.05, 0.3, 1.1])
        for name in list(self.nodes):
            self.step(name)

    def step(self, name: str, *envelopes: Envelope) -> list[Envelope]:
        node = self.nodes.get(name)
        if node is None or not node.running:
            return []
        rank = node.view.table.ring_version
        sent = node.step(envelopes, self.now)
        if node.view.table.ring_version != rank:
            self.story.append(
                f"{name}: {rank} -> {node.view.table.phase} {node.view.table.ring_version}"
            )
        self.under_way += [e for e in sent if e.receiver != "operator"]
        return [e for e in sent if e.receiver == "operator"]

    def crash(self) -> None:
        running = [node for node in self.live() if node.running]
        if len(running) == len(self.live()):
            self.random.choice(running).running = False

    def restart(self) -> None:
        for node in self.live():
            if not node.running:
                node.start(self.now)

    def live(self) -> list[Node]:
        return [node for name, node in self.nodes.items() if name not in self.dead]

    # Ring changes --------------------------------------------------------------------------------

    def change(self) -> None:
        """Stage and commit a random ring change at one or two nodes, as an operator would."""
        askable = [n for n in self.live() if n.running and n.gossip.settled]
        for node in self.random.sample(askable, min(len(askable), self.random.choice([1, 1, 2]))):
            change = self.some_change(node)
            staged = self.ask(node, StageChange(1, change))
            if not staged:
                self.ask(node, ClearPlan(1))
                continue
            self.story.append(f"{change} staged at {node.name}")
            if not self.ask(node, CommitPlan(1, node.view.table.ring_version)):
                continue
            self.story.append(f"{change} committed at {node.name}")
            if change.kind is ChangeKind.REMOVE:
                self.bury(change.node)

    def remove_again(self) -> None:
        """Repeat each node removal that was lost to a concurrent ring change."""
        for node in self.live():
            for name in self.dead & {*node.view.members}:
                self.ask(node, ClearPlan(1))
                if self.ask(node, StageChange(1, Change(ChangeKind.REMOVE, name))):
                    self.ask(node, CommitPlan(1, node.view.table.ring_version))

    def depart(self) -> None:
        """Announce the departure of each leaving node that no longer owns a partition."""
        for node in self.live():
            table, name = node.view.table, node.name
            if name in table.leaving and name not in (*table.owners, *table.target):
                node.gossip.depart(self.now)
                self.step(name)

    def some_change(self, node: Node) -> Change:
        members = node.view.table.members
        some, spare = self.random.choice(members), self.random.choice(self.spare)
        kind = self.random.choice(
            [ChangeKind.JOIN, ChangeKind.LEAVE, ChangeKind.REPLACE, ChangeKind.REMOVE]
        )
        joins = {ChangeKind.JOIN: "", ChangeKind.REPLACE: spare}.get(kind)
        if kind is ChangeKind.REMOVE and (self.dead or len(members) <= N):
            kind = ChangeKind.JOIN  # removing another node could lose data
        if kind is ChangeKind.JOIN:
            self.ready(spare)
            return Change(kind, spare, address=f"{spare}:1")
        if kind is ChangeKind.REPLACE:
            self.ready(spare)
            return Change(kind, some, by=spare, address=f"{spare}:1")
        assert joins is None
        return Change(kind, some)

    def ready(self, name: str) -> None:
        """Start the node `name` if necessary, because a node must be running before it joins."""
        if name not in self.nodes:
            self.nodes[name] = Node(name, ["n1", "n2", "n3", "n4", name], self.random)

    def bury(self, name: str) -> None:
        self.dead.add(name)
        self.nodes[name].running = False

    def ask(self, node: Node, message: StageChange | ClearPlan | CommitPlan) -> bool:
        answers = self.step(node.name, Envelope("operator", node.name, message))
        return answers != [] and not isinstance(answers[0].message, ErrorReply)

    # Writes and bootstraps -----------------------------------------------------------------------

    def begin_write(self) -> None:
        node = self.random.choice(self.live())
        if node.coordinates:
            self.in_flight.append((node.name, next(self.next_write), set()))

    def store(self) -> None:
        """Store a pending write on one owner, and acknowledge the write once it has a quorum."""
        if not self.in_flight:
            return
        place = self.random.randrange(len(self.in_flight))
        name, write, stored = self.in_flight[place]
        view = self.nodes[name].view
        lists = [ring.partition_owners(PARTITION, N) for ring in view.rings]
        if not self.nodes[name].coordinates:
            del self.in_flight[place]
            return
        taker = self.random.choice([owner for owners in lists for owner in owners])
        node = self.nodes[taker]
        if node.running and name not in node.view.table.removed:
            node.held.add(write)
            if taker in view.members:
                stored.add(taker)
        if all(len(stored & {*owners}) >= min(W, len(owners)) for owners in lists):
            self.acknowledged.add(write)
            del self.in_flight[place]

    def fill(self) -> None:
        """Let each bootstrapping node copy from enough owners to overlap every write quorum."""
        for node in self.live():
            if node.running and PARTITION in node.filling | node.catching_up:
                self.fill_from_others(node)
            elif node.running:
                node.filling.clear()
                node.catching_up.clear()

    def fill_from_others(self, node: Node) -> None:
        owners = node.view.ring.partition_owners(PARTITION, N)
        others = [o for o in owners if o != node.name and o not in node.view.table.dead]
        whole = [o for o in others if self.nodes[o].is_whole and self.answers(o, node.name)]
        needed = min(len(others), len(owners) - min(W, len(owners)) + 1)
        if len(whole) >= needed:
            for other in self.random.sample(whole, needed):
                node.held |= self.nodes[other].held
            node.filling.clear()
            node.catching_up.clear()

    def answers(self, other: str, asker: str) -> bool:
        return asker not in self.nodes[other].view.table.removed

    # Invariants ----------------------------------------------------------------------------------

    def check(self) -> None:
        views = [node.view for node in self.live() if node.coordinates]
        for reader in views:
            for writer in views:
                missed = read_that_misses(reader.ring, writer.rings)
                assert missed is None, (
                    f"{reader.me} ({reader.table.phase} {reader.table.ring_version}) "
                    f"may read {missed}, "
                    f"{writer.me} ({writer.table.phase} {writer.table.ring_version}) "
                    "writes elsewhere"
                )
            self.check_data(reader)

    def check_data(self, reader: View) -> None:
        ring: Ring = reader.ring
        owners = ring.partition_owners(PARTITION, N)
        able = [o for o in owners if o in reader.members and self.nodes[o].is_whole]
        able = [o for o in able if self.answers(o, reader.me)]
        for read in combinations(able, min(R, len(owners))):
            found = set().union(*(self.nodes[name].held for name in read))
            missed = self.acknowledged - found
            assert not missed, f"{reader.me} reads {read} and misses {missed}; {reader.table}"


@lengths.seeds(in_ci=20, long=100)
def test_reads_see_every_acknowledged_write_during_ring_changes(
    seeds: range,
) -> None:
    for seed in seeds:
        world = World(seed)
        try:
            for _ in range(600):
                world.some_event()
                world.check()
        except AssertionError as error:
            raise AssertionError("\n".join([f"seed {seed}", *world.story, str(error)])) from error


@pytest.mark.parametrize("block", lengths.first(range(4), in_ci=1))
def test_ring_changes_finish_and_nodes_agree_after_faults_stop(block: int) -> None:
    finished = set()
    for seed in range(block * 15, block * 15 + 15):
        world = World(seed)
        for _ in range(300):
            world.some_event()
        world.restart()
        for _ in range(400):
            world.deliver()
            world.pass_time() if not world.under_way else None
            world.fill()
        for _ in range(60):
            world.pass_time()
            world.remove_again()
            world.depart()
            while world.under_way:
                world.deliver()
            world.fill()
        views = [node.view for node in world.live() if node.name in node.view.members]
        assert len({view.table for view in views}) == 1, (seed, world.story)
        table = views[0].table
        if table.ring_version.epoch:  # 0 if an initial member was removed during startup
            assert table.phase is Phase.STABLE, (seed, world.story, views[0].cluster)
        finished.add(table.ring_version.epoch)
    assert max(finished) > 5  # some run completed several successive ring changes
