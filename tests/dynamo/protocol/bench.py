"""A test harness that passes messages to one node and commits its writes, as a server would."""

from collections.abc import Iterable

from dynamo.disk import record
from dynamo.disk.contract import INDEXED, Disk, MemoryDisk, Write, copy_key
from dynamo.protocol.messages import Envelope, Gossip, GossipReply, Message
from dynamo.protocol.node import Node, StepResult
from dynamo.protocol.settings import Settings
from dynamo.values.cluster import ClusterState, Member, Phase, RingState, RingVersion, Seen
from dynamo.values.ring import Ring
from dynamo.values.versions import EMPTY, Siblings

SETTINGS = Settings(
    n=3,
    r=2,
    w=2,
    timeout_s=10.0,
    resend_s=0.5,
    read_repair_wait_s=1.0,
    gossip_s=0.0,
    anti_entropy_s=0.0,
    scrub_interval_s=0.0,
    reap_after_s=0.0,
)
"""Settings that disable background work, so that a test sees only the messages that it causes."""


def ring_of(count: int, partitions: int = 8) -> Ring:
    """Return a ring whose partitions are assigned round-robin to `count` members."""
    return Ring(tuple(f"n{place % count + 1}" for place in range(partitions)))


def cluster_of(ring: Ring, n: int = 3) -> ClusterState:
    """Return the state of a stable cluster that uses `ring`."""
    members = {name: Member(f"host-of-{name}") for name in ring.members}
    table = RingState(RingVersion(ring.epoch), Phase.STABLE, n, ring.members, ring.owners)
    return ClusterState(table, members, {name: Seen(table.ring_version, True) for name in members})


def used_disk() -> MemoryDisk:
    """Return an initialized disk, so that a starting node need not write the index marker."""
    disk = MemoryDisk()
    disk.commit([Write(INDEXED, b"0.0")], sync=True)
    return disk


class Bench:
    """One node and its disk. `now` is the node's simulated clock."""

    def __init__(
        self,
        name: str = "n1",
        ring: Ring | None = None,
        settings: Settings = SETTINGS,
        disk: Disk | None = None,
        incarnation: int = 1,
    ) -> None:
        self.name = name
        self.ring = ring or ring_of(3)
        self.settings = settings
        self.disk = disk or used_disk()
        self.now = 0.0
        self.restart(incarnation)

    def restart(self, incarnation: int) -> None:
        cluster = cluster_of(self.ring, self.settings.n)
        self.node = Node(self.name, cluster, self.settings, self.disk, incarnation)
        self.settle()

    def settle(self) -> None:
        """Complete the node's startup by answering its gossip requests with "no changes"."""
        for asked in self.step().envelopes:
            if isinstance(asked.message, Gossip):
                self.hears(GossipReply(asked.message.id, None), sender=asked.receiver)

    def step(self, *envelopes: Envelope) -> StepResult:
        step = self.node.step(envelopes, self.now, self.now)
        self.disk.commit(step.writes, sync=step.sync, use_reserve=self.node.deletes_only)
        self.node.on_committed()
        return step

    def hears(self, *messages: Message, sender: str = "client") -> list[Envelope]:
        """Deliver `messages` from `sender`, and return the envelopes that the node sends."""
        return self.step(*(Envelope(sender, self.name, m) for m in messages)).envelopes

    def at(self, now: float) -> list[Envelope]:
        """Advance the clock to `now`, and return the envelopes that the node sends."""
        self.now = now
        return self.step().envelopes

    def copy(self, key: str) -> Siblings:
        stored = self.disk.get(copy_key(self.ring.partition_of(key), key))
        return EMPTY if stored is None else record.decode(stored).siblings


def key_owned_by(ring: Ring, *owners: str) -> str:
    """Return a key whose preference list begins with `owners`."""
    keys = (f"key{number}" for number in range(10_000))
    return next(key for key in keys if ring.preference_list(key, len(owners)) == owners)


def receivers(envelopes: Iterable[Envelope]) -> list[str]:
    return [envelope.receiver for envelope in envelopes]
