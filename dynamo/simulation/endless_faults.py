"""Disks that stay full or slow after all other faults, and the progress that is due meanwhile."""

from collections.abc import Iterator

from dynamo.disk.contract import COPIES, HINTS, key_of_copy, owner_and_key_of_hint
from dynamo.protocol.messages import ErrorReply, Item, Put, PutReply
from dynamo.simulation.caller import Caller
from dynamo.simulation.checkers import unfinished_changes
from dynamo.simulation.world import Machine, World
from dynamo.simulation.writes import Violation
from dynamo.values.versions import is_deleted, reconcile

PROBES = 8
"""The number of puts that test whether the cluster still uses all its free space."""


class EndlessFaults:
    """Injects the faults `endless_full` and `endless_slow`, which last until `end` is called."""

    def __init__(self, world: World) -> None:
        self._world = world
        plan = world.plan
        random = plan.stream("endless faults")
        self._full = random.sample(plan.node_names, min(plan.endless_full, plan.nodes))
        self._slow = random.sample(plan.node_names, plan.endless_slow)
        self._machines = [world.machines[name] for name in self._full + self._slow]
        for machine in self._machines:
            world.clock.after(random.uniform(0.0, plan.faults_last_s), self._inject, machine)

    def renew(self) -> None:
        """Inject the faults again, because the end of a brief fault also repairs its disk."""
        for machine in self._machines:
            self._inject(machine)

    def _inject(self, machine: Machine) -> None:
        if machine.name in self._full:
            machine.fill_disk(has_reserve=True)
        if machine.name in self._slow:  # each acknowledgement arrives after the sender's retry
            machine.delay_fsync(1.2 * self._world.plan.settings.suspect_s)

    def end(self) -> None:
        for machine in self._machines:
            machine.free_disk()
            machine.delay_fsync(0.0)

    def missing_progress(self) -> Iterator[Violation]:
        """Yield a violation for all unfinished work that needs no space on a full disk."""
        yield from self._missed_deletes()
        if not self.blocks_changes():
            yield from unfinished_changes(self._world.cluster)
            for name in self._world.cluster.ring_state.live:
                yield from self._unfinished_transfers(self._world.machines[name])

    def blocks_changes(self) -> bool:
        """Return whether a full node must receive partitions, or all owners are full."""
        state = self._world.cluster.ring_state
        nodes = [self._world.machines[name].node for name in self._full if name in state.live]
        # A full node may wait for a catch-up if the replicas shrink, but not for a promotion.
        shrinks = state.final.replicas < state.writing[0].replicas
        bootstraps = [node.bootstrap for node in nodes if node]
        must_receive = any(b.pending if shrinks else b.incomplete for b in bootstraps)
        return must_receive or set(state.final.members).issubset(self._full)

    def _missed_deletes(self) -> Iterator[Violation]:
        live = self._world.cluster.ring_state.live
        for key in self._world.plan.non_ephemeral_names:
            stored = self._world.stored_copies(key)
            copies = {name: copy for name, copy in stored.items() if name in live}
            merged = reconcile(copies.values())
            for name, copy in copies.items() if is_deleted(merged, self._world.wall) else ():
                if not set(copy.values).issubset(merged.values):
                    yield Violation("missed delete", key, f"{name} still stores {copy.values}")

    def _unfinished_transfers(self, machine: Machine) -> Iterator[Violation]:
        name = machine.name
        if machine.node and machine.node.bootstrap.pending:
            yield Violation("stuck bootstrap", "", f"{name} has free space, but still bootstraps")
        for owner, key in map(owner_and_key_of_hint, machine.disk_keys(HINTS)):
            if owner not in self._full:
                yield Violation("stuck hint", key, f"{name} has not delivered it to {owner}")
        for key in map(key_of_copy, machine.disk_keys(COPIES)):
            owners = set(self._world.owners(key))
            if name not in owners and not owners.issubset(self._full):
                yield Violation("stuck copy", key, f"{name} has not handed it off")

    def refused_puts(self) -> Iterator[Violation]:
        """Put new keys, each with the highest W that the nodes with free space can meet.

        If the full owners of a key form a read quorum, the put must fail and name their disks.
        """
        world = self._world
        # Failure domains restrict the fallbacks, and an application competes for the limits.
        if world.plan.hosts or world.plan.application or any(unfinished_changes(world.cluster)):
            return
        caller = Caller("probe", world)
        for key in (f"probe{number}" for number in range(PROBES)):
            owners = world.owners(key)
            writable = [name for name in owners if name not in self._full]
            if not writable:
                continue
            others = set(world.cluster.ring_state.live).difference(owners, self._full)
            w = min(len(owners), len(writable) + sum(map(self._accepts_hints, others)))
            reply = caller.call(writable[0], Put, (Item(key, b"1"),), world.wall, w=w)
            full = set(owners).difference(writable)
            if w > len(writable) and len(full) >= world.plan.settings.read_quorum(len(owners)):
                detail = reply.detail if isinstance(reply, ErrorReply) else ""
                if not all(f"the disk of {name} is full" in detail for name in full):
                    yield Violation("hidden write", key, f"{sorted(full)} are full, but: {reply}")
            elif not isinstance(reply, PutReply):
                yield Violation("refused put", key, f"{w} nodes can store it, but: {reply}")

    def _accepts_hints(self, name: str) -> bool:
        node = self._world.machines[name].node
        limit = self._world.plan.settings.hints_limit
        return node is not None and node.hints.hint_counts.total() < limit
