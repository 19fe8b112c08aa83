"""A simulated cluster with the default settings, and only the faults that a test injects."""

from dynamo.disk.contract import COPIES, HINTS, key_of_copy
from dynamo.protocol.messages import CommitPlan, Item, Put, PutReply, StageChange
from dynamo.protocol.settings import Settings
from dynamo.simulation.caller import Caller
from dynamo.simulation.checkers import unfinished_changes
from dynamo.simulation.plan import Plan
from dynamo.simulation.world import World
from dynamo.values.cluster import Change, ChangeKind


class CalmCluster(World):
    """A simulated cluster with the members n1, n2, ..., followed by spare nodes."""

    def __init__(self, nodes, **settings):
        # The plan's faults are never injected. They only provide spares and corruptible disks.
        super().__init__(Plan(1, nodes, changes=1, bad_blocks=1, settings=Settings(**settings)))
        self.call = Caller("test", self).call
        self.clock.run(for_s=3.0)

    def reaches(self, condition):
        """Return whether `condition` becomes true within two virtual minutes."""
        deadline = self.clock.now + 120.0
        while not condition() and self.clock.now < deadline:
            self.clock.run(for_s=0.5)
        return condition()

    def put(self, keys, value=b"1", ttl_s=0.0, **options):
        for key in keys:
            node = next(name for name in self.owners(key) if self.machines[name].node)
            expires_at = ttl_s and self.wall + ttl_s
            items = (Item(key, value),)
            reply = self.call(node, Put, items, self.wall, expires_at=expires_at, **options)
            assert isinstance(reply, PutReply), reply
        self.clock.run(for_s=2.0)

    def fill(self, *names):
        for name in names:
            self.machines[name].fill_disk(has_reserve=True)

    def corrupt(self, name, span, block):
        """Corrupt the slice `block` of a node's disk keys in `span`, and return these keys."""
        machine = self.machines[name]
        keys = machine.disk_keys(span)[block]
        machine.bad_blocks.corrupt(keys)
        return keys

    def join(self, name):
        self._commit(Change(ChangeKind.JOIN, name, address=name))

    def replace(self, name, by):
        self._commit(Change(ChangeKind.REPLACE, name, by, address=by))

    def _commit(self, change):
        staged = self.call("n1", StageChange, change).cluster
        assert self.call("n1", CommitPlan, staged.ring_state.ring_version).cluster

    def is_stable(self):
        return not any(unfinished_changes(self.cluster))

    def keys_on(self, name):
        return set(map(key_of_copy, self.machines[name].disk_keys(COPIES)))

    def hints(self):
        return [key for machine in self.machines.values() for key in machine.disk_keys(HINTS)]

    def values_on(self, name, keys):
        """Return all values of `keys` that the owner `name` stores, expired or not."""
        copies = (self.stored_copies(key).get(name) for key in keys)
        return [value for copy in copies if copy for value in copy.values]

    def has_stray_copies(self):
        return any(name not in self.owners(k) for name in self.machines for k in self.keys_on(name))


def named(prefix, count=20):
    return [f"{prefix}{number}" for number in range(count)]
