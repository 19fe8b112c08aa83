"""A simulated operator, who adds, removes, replaces and destroys the machines of a cluster.

The operator makes one change at a time, while clients work and faults are injected. It destroys
a machine only if the other members can still store N replicas of each key, and if no other
machine has lost data that this machine stores. It also removes the machines that faults have
destroyed, and changes capacities and the number of replicas.
"""

from collections.abc import Iterator
from random import Random

import msgspec

from dynamo.protocol.messages import (
    ClearPlan,
    ClusterReply,
    CommitPlan,
    Envelope,
    GetCluster,
    StageChange,
)
from dynamo.simulation.faults import Losses, stored_copies
from dynamo.simulation.plan import stream
from dynamo.simulation.world import Machine, World
from dynamo.values.cluster import Change, ChangeKind, ClusterState, Layout, Phase

NAME = "operator"
POLL_S = 0.3
"""How often the operator checks the cluster; requests without a reply are then repeated."""


class Operator:
    """Makes `plan.changes` membership changes, beginning at a random time."""

    def __init__(self, world: World, losses: Losses, ids: Iterator[int]) -> None:
        self._world = world
        self._losses = losses
        self._ids = ids
        self._random: Random = stream(world.plan.seed, "operator")
        self._remaining = world.plan.changes
        self._request_id = 0
        self._in_progress = False
        """True from a commit until the operator has seen that the change is complete."""
        world.network.receivers[NAME] = self.receive
        if self._remaining or world.plan.lost_domains:
            begins_at = self._random.uniform(0.0, world.plan.faults_last_s)
            world.clock.after(begins_at, self._poll)

    @property
    def working(self) -> bool:
        """True until the operator has seen that all changes are complete."""
        if self._remaining > 0 or self._in_progress:
            return True
        world = self._world
        if not world.plan.lost_domains:
            return False
        dead = any(world.machines[name].destroyed for name in world.cluster.ring_state.live)
        return dead or not world.network.calm

    def receive(self, envelope: Envelope) -> bool:
        message = envelope.message
        if message.id == self._request_id and isinstance(message, ClusterReply):
            self._request_id = 0
            self._continue(envelope.sender, message.cluster)
        return True  # late replies and refusals don't matter: the next poll shows the state

    def _poll(self) -> None:
        if not self.working:
            return
        machines = [name for name, machine in self._world.machines.items() if not machine.destroyed]
        self._send(self._random.choice(machines), GetCluster(0))
        self._world.clock.after(POLL_S, self._poll)

    def _send(self, node: str, request: GetCluster | StageChange | ClearPlan | CommitPlan) -> None:
        self._request_id = next(self._ids)
        message = msgspec.structs.replace(request, id=self._request_id)
        self._world.network.send(Envelope(NAME, node, message))

    def _continue(self, node: str, cluster: ClusterState) -> None:
        """Take the next step that this state of the cluster requires."""
        ring_state = cluster.ring_state
        is_changing = ring_state.phase is not Phase.STABLE or bool(ring_state.leaving)
        machines = self._world.machines
        dead = [name for name in ring_state.live if machines[name].destroyed]
        self._in_progress = is_changing or bool(dead)
        if len(ring_state.staged) == 1:
            self._commit(node, cluster)
        elif ring_state.staged:
            self._send(node, ClearPlan(0))
        elif dead:  # a fault destroyed this member, or a concurrent change overrode its removal
            self._send(node, StageChange(0, Change(ChangeKind.REMOVE, dead[0])))
        elif not is_changing and ring_state.ring_version.epoch and self._remaining:
            if self._world.plan.replicas and self._random.random() < 0.5:
                self._begin(node, cluster, self._new_layout(cluster))
            elif (change := self._choose(cluster)) is None:
                self._remaining = 0
            else:
                self._send(node, StageChange(0, change))

    def _commit(self, node: str, cluster: ClusterState) -> None:
        [change] = cluster.ring_state.staged
        if change.kind is ChangeKind.REMOVE and not self._destroy(
            self._world.machines[change.node]
        ):
            self._send(node, ClearPlan(0))
            return
        plan = self._world.plan
        joins = plan.hosts and change.joins
        self._begin(
            node, cluster, Layout(cluster.ring_state.n, (plan.site(joins),)) if joins else None
        )

    def _new_layout(self, cluster: ClusterState) -> Layout:
        plan = self._world.plan
        random = self._random
        sites = map(plan.site, cluster.ring_state.members)
        weighted = tuple(site._replace(capacity=random.choice((1, 1, 3))) for site in sites)
        return Layout(random.choice(plan.replicas), weighted)

    def _begin(self, node: str, cluster: ClusterState, layout: Layout | None) -> None:
        self._remaining = max(self._remaining - 1, 0)
        self._in_progress = True
        self._world.history.changed_at.append(self._world.clock.now)
        self._send(node, CommitPlan(0, cluster.ring_state.ring_version, layout))

    def _destroy(self, machine: Machine) -> bool:
        """Destroy a machine unless that could lose data, and return whether it is destroyed."""
        stored = stored_copies(machine.disk)
        if not machine.destroyed:
            if not self._losses.may_lose(machine.name, stored):
                return False
            if not self._world.can_lose([machine.name]):
                return False
            if self._losses.unsound() - {machine.name}:
                return False
            self._losses.lose(machine.name, stored)
            self._world.history.crashed_at.append(self._world.clock.now)
            machine.destroy()
        return True

    def _choose(self, cluster: ClusterState) -> Change | None:
        """Return a random membership change that is possible now, or None if there is none."""
        members = cluster.ring_state.members
        plan = self._world.plan
        machines = self._world.machines
        used = {*members, *cluster.ring_state.removed}
        spare = [
            name for name in plan.spare_names if name not in used and not machines[name].destroyed
        ]
        kinds = [ChangeKind.JOIN, ChangeKind.REPLACE] if spare else []
        if len(members) > cluster.ring_state.n:
            kinds.append(ChangeKind.LEAVE)
            if cluster.ring_state.final.quorum(plan.settings.w) > 1:
                kinds.append(ChangeKind.REMOVE)
        if not kinds:
            return None
        kind = self._random.choice(kinds)
        node = self._random.choice(members)
        if kind is ChangeKind.JOIN:
            return Change(kind, spare[0], address=spare[0])
        if kind is ChangeKind.REPLACE:
            return Change(kind, node, by=spare[0], address=spare[0])
        return Change(kind, node)
