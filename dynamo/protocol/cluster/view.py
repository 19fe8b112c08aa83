"""A node's current view of its cluster, shared by its components."""

from collections.abc import Collection, Iterable
from itertools import chain

from dynamo.protocol.messages import ZstdStage
from dynamo.values.cluster import ClusterState, RingState
from dynamo.values.ring import Placement, Ring


class View:
    """The cluster as the node `me` sees it. Components keep the same `View`, which is updated.

    While partitions move there are two rings (see `dynamo.values.cluster`): reads use one of them,
    and writes need a quorum in each. The rings may differ in their number of replicas, so
    methods apply a request's `n` to each ring separately (`Ring.capped`).
    """

    def __init__(self, me: str, cluster: ClusterState) -> None:
        self.me = me
        self.partitions = len(cluster.ring_state.owners)
        """Number of partitions; it never changes."""
        self.cluster = cluster
        self.zstd = ZstdStage.OFF
        self._addresses: dict[str, str] | None = None
        """The cache of `addresses`, filled lazily because entries change often during startup."""
        self._apply(cluster.ring_state)

    def change(self, cluster: ClusterState) -> None:
        before = self.cluster
        self.cluster = cluster
        if cluster.members is not before.members:
            self._addresses = None
        # An unchanged ring state keeps its rings, which cache what they compute.
        if cluster.ring_state is not before.ring_state:
            self._apply(cluster.ring_state)

    @property
    def addresses(self) -> dict[str, str]:
        if self._addresses is None:
            known = self.cluster.members
            self._addresses = {name: known[name].address for name in self.members}
        return self._addresses

    def _apply(self, ring_state: RingState) -> None:
        self.table = ring_state
        self._addresses = None
        self.rings: tuple[Ring, ...] = ring_state.writing
        """The rings in which a write needs a quorum: two while partitions move, otherwise one."""
        self.ring: Ring = self.rings[self.rings.index(ring_state.reading)]
        """The ring that reads use."""
        self.members: Collection[str] = dict.fromkeys(ring_state.live).keys()
        """The members not declared dead, sorted by name, with a fast `in` test.

        This node is included unless it has not joined yet or has left.
        """
        held = (ring.held_by(self.me, ring.n) for ring in self.rings)
        self.local_partitions: tuple[int, ...] = tuple(sorted({*chain.from_iterable(held)}))
        """The partitions that this node should store, now or after the change in progress."""

    def partition_of(self, key: str) -> int:
        return self.ring.partition_of(key)

    def replicas(self, partition: int) -> tuple[str, ...]:
        """Return the nodes that should store a partition, now or after the change in progress."""
        lists = (ring.partition_owners(partition, ring.n) for ring in self.rings)
        return tuple(dict.fromkeys(node for owners in lists for node in owners))

    def write_preference_lists(self, key: str, n: int = 0) -> tuple[tuple[str, ...], ...]:
        """Return the preference list of `key` in each ring. A write needs a quorum in each."""
        return tuple([ring.preference_list(key, ring.capped(n)) for ring in self.rings])

    def representatives(self, keys: Iterable[str], n: int) -> tuple[str, ...]:
        """Return one key from each group of `keys` that have the same owners in every ring."""
        by_partition = {self.partition_of(key): key for key in keys}
        by_owners = {
            tuple(map(frozenset, self.write_preference_lists(key, n))): key
            for key in by_partition.values()
        }
        return tuple(by_owners.values())

    def placements(self, key: str, n: int, up: Collection[str]) -> list[Placement]:
        """Return the nodes that take part in a write if only the nodes in `up` answer.

        Each owner that is down is replaced by a fallback: see `Ring.with_fallbacks`.
        """
        if len(self.rings) == 1:
            return self.ring.placements(key, self.ring.capped(n), up)
        owners = dict.fromkeys(chain.from_iterable(self.write_preference_lists(key, n)))
        return self.ring.with_fallbacks(self.partition_of(key), tuple(owners), up)
