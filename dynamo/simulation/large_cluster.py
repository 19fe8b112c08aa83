"""Simulates a large cluster without random faults, to measure its convergence time and traffic.

It runs complete nodes, like the rest of the simulation. Messages are counted instead of
recorded, because a thousand nodes send millions of them.
"""

from collections import Counter
from collections.abc import Callable, Collection
from functools import partial

from dynamo.protocol.messages import CommitPlan, Envelope, StageChange
from dynamo.protocol.settings import Settings
from dynamo.simulation.network import Clock, Network, Passage, Trace, both_ways
from dynamo.simulation.operator import NAME as OPERATOR
from dynamo.simulation.plan import Plan
from dynamo.simulation.world import Machine, World
from dynamo.values.cluster import Change, ChangeKind, Phase, RingState

POLL_S = 0.02
"""How often `until` checks its condition."""


class Traffic:
    """The number and size of the messages sent since the last `clear`, by message type.

    `size_of` returns the size of an envelope in bytes; without it only their number is counted.
    """

    def __init__(self, size_of: Callable[[Envelope], int] | None = None) -> None:
        self.messages: Counter[str] = Counter()
        self.size_bytes: Counter[str] = Counter()
        self._size_of = size_of

    def count(self, envelope: Envelope) -> None:
        kind = type(envelope.message).__name__
        self.messages[kind] += 1
        if self._size_of is not None:
            self.size_bytes[kind] += self._size_of(envelope)

    def clear(self) -> None:
        self.messages.clear()
        self.size_bytes.clear()


class CountingNetwork(Network):
    """A network that counts envelopes in `traffic` and keeps no trace."""

    def __init__(self, traffic: Traffic, clock: Clock, plan: Plan, trace: Trace) -> None:
        super().__init__(clock, plan, trace)
        self._traffic = traffic

    def _end(self, sent_at: float, envelope: Envelope, fate: str) -> int:
        self._traffic.count(envelope)
        return 0

    def _correct(self, index: int, passage: Passage) -> None:
        pass


class LargeCluster:
    """A newly started, simulated cluster of `nodes` members, with spare machines that can join.

    >>> cluster = LargeCluster(nodes=4, partitions=16)
    >>> cluster.until(cluster.has_settled) < 3.0
    True
    >>> cluster.traffic.messages["Rumour"] > 0
    True
    """

    def __init__(
        self,
        nodes: int,
        partitions: int,
        size_of: Callable[[Envelope], int] | None = None,
    ) -> None:
        self.traffic = Traffic(size_of)
        # Use the default settings of a real node. With resets=1.0, requests to a killed node
        # fail immediately, as when a connection is refused.
        plan = Plan(1, nodes=nodes, clients=0, changes=1, resets=1.0, settings=Settings())
        self.world = World(
            plan,
            network_type=partial(CountingNetwork, self.traffic),
            partitions=partitions,
            event_limit=nodes * 100_000,
        )
        self.spare = plan.spare_names[0]
        self.world.network.receivers[OPERATOR] = lambda envelope: True

    @property
    def table(self) -> RingState:
        """The latest ring state of any node."""
        return self.world.cluster.ring_state

    @property
    def members(self) -> list[Machine]:
        """The running machines that are members in the latest ring state."""
        machines = [self.world.machines[name] for name in self.table.members]
        return [machine for machine in machines if machine.node is not None]

    def until(self, condition: Callable[[], bool], limit_s: float = 120.0) -> float:
        """Run until `condition` holds, and return how many virtual seconds that took.

        Raises TimeoutError after `limit_s`.
        """
        clock = self.world.clock
        began_at = clock.now
        while not condition():
            if clock.now - began_at > limit_s:
                raise TimeoutError(f"the condition does not hold after {limit_s:.0f} virtual s")
            clock.run(for_s=POLL_S)
        return clock.now - began_at

    def rest(self, for_s: float) -> None:
        self.world.clock.run(for_s=for_s)

    def has_settled(self) -> bool:
        """Return whether every running member is ready to serve requests."""
        return all(machine.node and machine.node.gossip.settled for machine in self.members)

    def agrees(self) -> bool:
        """Return whether all running members have the same cluster state."""
        known = [machine.view.cluster for machine in self.members if machine.view is not None]
        return all(cluster == known[0] for cluster in known)

    def has_come_to(self, phase: Phase, epoch: int) -> bool:
        """Return whether every running member is in `phase` of `epoch`, or in a later epoch."""
        ring_states = [machine.view.table for machine in self.members if machine.view is not None]
        return all(
            ring_state.ring_version.epoch > epoch
            or (ring_state.ring_version.epoch == epoch and ring_state.phase is phase)
            for ring_state in ring_states
        )

    def stage_join(self) -> None:
        """Stage the joining of the spare machine, and wait until all members know that plan."""
        change = Change(ChangeKind.JOIN, self.spare, address=self.spare)
        self._send(StageChange(1, change))
        self.until(lambda: bool(self.table.staged) and self.agrees())

    def commit(self) -> None:
        self._send(CommitPlan(2, self.table.ring_version))

    def _send(self, request: StageChange | CommitPlan) -> None:
        self.world.network.send(Envelope(OPERATOR, self.table.members[0], request))

    def sharers(self, name: str) -> Collection[str]:
        """Return the other members that own at least one partition together with `name`."""
        ring = self.table.reading
        n = self.table.n
        shared = (ring.partition_owners(p, n) for p in ring.held_by(name, n))
        return sorted({owner for owners in shared for owner in owners} - {name})

    def kill(self, name: str) -> None:
        """Crash a node; its machine refuses connections from now on."""
        self.world.machines[name].crash()

    def cut_off(self, name: str) -> None:
        """Block all envelopes from and to a node from now on."""
        others = [other for other in self.world.network.receivers if other != name]
        self.world.network.block(both_ways([name], others))

    def mark_down(self, name: str) -> set[str]:
        """Return the members that consider the node `name` down."""
        return {
            machine.name
            for machine in self.members
            if machine.node is not None and name not in machine.node.members.up
        }
