"""The cluster state that nodes gossip: members, owners of partitions, and a change in progress.

Every node has one `ClusterState` and merges the states that it receives into it. `merge` is
commutative, associative and idempotent, so all nodes end with the same state, whatever the order of
the gossip. `dynamo.values.changes` implements the phases of a membership change.
"""

import hashlib
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from enum import StrEnum
from functools import lru_cache
from operator import attrgetter
from typing import Any, NamedTuple, TypeVar

from dynamo.values.domains import Domains, Site
from dynamo.values.rebalance import Lists, rebalance
from dynamo.values.ring import Ring, claim

Entry = TypeVar("Entry")


class Phase(StrEnum):
    STABLE = "stable"
    BOOTSTRAPPING = "filling"
    SWITCHING = "switching"


class ChangeKind(StrEnum):
    """What a change does to a node."""

    JOIN = "join"
    LEAVE = "leave"
    REPLACE = "replace"
    """`by` joins and takes over the partitions of `node`, which leaves."""
    REMOVE = "remove"
    """`node` is dead and will not come back. Data that only it had is lost."""


class Change(NamedTuple):
    """A staged membership change. `address` is the joining node's address.

    >>> str(Change(ChangeKind.REPLACE, "n2", by="n5", address="127.0.0.1:7405"))
    'replace n2 by n5'
    """

    kind: ChangeKind
    node: str
    by: str = ""
    address: str = ""

    def __str__(self) -> str:
        return f"{self.kind} {self.node}" + (f" by {self.by}" if self.by else "")

    @property
    def joins(self) -> str:
        """The node that becomes a member; "" for none."""
        return self.node if self.kind is ChangeKind.JOIN else self.by


class Layout(NamedTuple):
    """The requested number of replicas, and each node's host, zone and capacity."""

    n: int
    sites: tuple[Site, ...]


class RingVersion(NamedTuple):
    """The version of a ring state. The higher version wins, and `proposer` breaks ties."""

    epoch: int
    stage: int = 0
    proposer: str = ""

    def __str__(self) -> str:
        """Return the name by which operators refer to the plan with this version.

        >>> str(RingVersion(3, 2, "n1"))
        '3.2-n1'
        """
        return f"{self.epoch}.{self.stage}-{self.proposer}"


class Seen(NamedTuple):
    """A member's report of the ring version that it has seen.

    The member is `ready` for the next phase when it has all the copies that it should store.
    """

    ring_version: RingVersion
    ready: bool


class Member(NamedTuple):
    """The address of a node.

    Only the node itself changes its entry, and increments `version` each time. `incarnation` is a
    new random number at each start. If a node receives an entry for itself with another incarnation
    and no lower version, its disk was lost or restored from an old copy, or was absent for a while.
    """

    address: str
    version: int = 0
    incarnation: int = 0
    stands_in_for: int = 0
    """While the node rebuilds a missing disk, the last `version` of that disk; otherwise 0.

    If that disk returns during the rebuild, this shows that it is not an old backup, and lacks
    only the latest writes.
    """


class RingState(NamedTuple):
    """The members, the owner of each partition, and the change in progress."""

    ring_version: RingVersion
    phase: Phase
    n: int
    """Number of replicas of each partition."""
    members: tuple[str, ...]
    """The sorted member names. A member that is joining or leaving may own no partition."""
    owners: tuple[str, ...]
    target: tuple[str, ...] = ()
    """The owners after the change in progress; empty while stable."""
    leaving: tuple[str, ...] = ()
    dead: tuple[str, ...] = ()
    removed: tuple[str, ...] = ()
    """Nodes that were declared dead in the past. If they return, their messages are refused."""
    staged: tuple[Change, ...] = ()
    cluster_id: str = ""
    """The cluster's permanent id, derived from the configuration of its initial members."""
    # States stored by earlier releases end here, so new fields must go last and have defaults.
    lists: Lists = ()
    """The preference list of each partition, or () if the lists follow from `owners`."""
    target_lists: Lists = ()
    target_n: int = 0
    """The number of replicas after the change in progress, or 0 if that number is unchanged."""
    sites: tuple[Site, ...] = ()
    """Each member's host, zone and capacity as last committed; empty in older releases' states."""

    @property
    def live(self) -> tuple[str, ...]:
        """The members that have not been declared dead."""
        return without(self.members, self.dead) if self.dead else self.members

    @property
    def change(self) -> str:
        """The change in progress, such as "join n4, leave n2"; "" for none."""
        joining = without(self.final.members, set(self.writing[0].members))
        named = (
            (ChangeKind.JOIN, joining),
            (ChangeKind.LEAVE, self.leaving),
            (ChangeKind.REMOVE, self.dead),
        )
        words = [f"{kind} {node}" for kind, nodes in named for node in nodes]
        if self.target_n:
            words.append(f"replicas {self.n} -> {self.target_n}")
        return ", ".join(words) or ("move partitions" if self.target else "")

    @property
    def reading(self) -> Ring:
        """The ring that reads use."""
        return self.final if self.phase is Phase.SWITCHING else self._present

    @property
    def writing(self) -> tuple[Ring, ...]:
        """The rings in which a write needs a quorum: two while partitions move."""
        return (self._present, self.final) if self.target else (self._present,)

    @property
    def final(self) -> Ring:
        """The ring after the change in progress, or the current ring if nothing is changing."""
        if not self.target:
            return self._present
        n = self.target_n or self.n
        return _ring(self.target, self.ring_version.epoch, self.target_lists, n, self.sites)

    @property
    def _present(self) -> Ring:
        return _ring(self.owners, self.ring_version.epoch, self.lists, self.n, self.sites)


class ClusterState(NamedTuple):
    """Everything that nodes gossip."""

    ring_state: RingState
    members: Mapping[str, Member]
    seen: Mapping[str, Seen]


class Delta(NamedTuple):
    """The part of a cluster state that a receiver may lack. `ring_state` is None if unchanged."""

    ring_state: RingState | None
    members: Mapping[str, Member]
    seen: Mapping[str, Seen]

    def __bool__(self) -> bool:
        return bool(self.ring_state or self.members or self.seen)


def site_at(name: str, address: str) -> Site:
    """Return the default site of a node, taking the host from its address."""
    return Site(name, address.rpartition(":")[0] or address)


def sites_of(cluster: ClusterState, names: Iterable[str]) -> tuple[Site, ...]:
    """Return each named member's stored site, or a default derived from its address."""
    stored = {site.node: site for site in cluster.ring_state.sites}
    return tuple(stored.get(name) or site_at(name, cluster.members[name].address) for name in names)


def initial_state(
    addresses: Mapping[str, str], partitions: int, n: int, sites: Iterable[Site] = ()
) -> ClusterState:
    """Return the state of a new cluster, which all initial members compute identically.

    Until all of them have seen each other (`advance`), this state loses a merge against any
    existing cluster's state, and against a state with fewer initial members. So a node that was
    added to the configuration does not start a second cluster next to the old one.

    >>> cluster = initial_state({"n1": "127.0.0.1:7401", "n2": "127.0.0.1:7402"}, partitions=4, n=2)
    >>> cluster.ring_state.ring_version.epoch, cluster.ring_state.owners
    (0, ('n1', 'n2', 'n1', 'n2'))
    """
    members = tuple(sorted(addresses))
    owners = claim(members, partitions, n)
    sites = tuple(sorted(sites))
    lists: Lists = ()
    if Domains(sites, n).matter or len({site.capacity for site in sites}) > 1:
        lists = rebalance(Ring(owners, n=n).preference_lists, sites, n)
        owners = tuple(nodes[0] for nodes in lists)
    text = repr((n, sorted(addresses.items()), owners, *sites))
    name = hashlib.blake2b(text.encode(), digest_size=8).hexdigest()
    version = RingVersion(0, -len(members), name)
    ring_state = RingState(
        version, Phase.STABLE, n, members, owners, cluster_id=name, lists=lists, sites=sites
    )
    return ClusterState(
        ring_state, {name: Member(address) for name, address in addresses.items()}, {}
    )


def merge(mine: ClusterState, other: ClusterState | Delta) -> ClusterState:
    """Combine two states; for each entry the latest version wins."""
    ring_state = mine.ring_state
    if other.ring_state is not None and other.ring_state.ring_version > ring_state.ring_version:
        ring_state = other.ring_state
    members = _latest(mine.members, other.members, attrgetter("version", "incarnation", "address"))
    seen = _latest(mine.seen, other.seen, tuple)
    if ring_state is mine.ring_state and members is mine.members and seen is mine.seen:
        return mine  # the usual case: nothing is new
    merged = ClusterState(ring_state, members, seen)
    if (
        ring_state is mine.ring_state
        and len(members) == len(mine.members)
        and len(seen) == len(mine.seen)
    ):
        return merged  # no entry was added
    return only_members(merged)


def delta(cluster: ClusterState, known: ClusterState) -> Delta:
    """Return the part of `cluster` that `known` lacks. `cluster` must include all of `known`.

    >>> before = initial_state({"n1": "127.0.0.1:7401"}, partitions=4, n=1)
    >>> after = before._replace(seen={"n1": Seen(before.ring_state.ring_version, ready=True)})
    >>> list(delta(after, before).seen), bool(delta(after, after))
    (['n1'], False)
    """
    if cluster.ring_state.ring_version != known.ring_state.ring_version:
        return Delta(*cluster)  # send everything: a new ring state changes most entries
    return Delta(None, _changed(cluster.members, known.members), _changed(cluster.seen, known.seen))


def all_have_seen(cluster: ClusterState) -> bool:
    """Return whether every live member has reported seeing the current ring state."""
    ring_state = cluster.ring_state
    seen = cluster.seen
    return all(
        name in seen and seen[name].ring_version == ring_state.ring_version
        for name in ring_state.live
    )


def only_members(cluster: ClusterState) -> ClusterState:
    """Drop the entries of nodes that are not members."""
    known = cluster.members.keys()
    if len(known) == len(cluster.ring_state.members) and cluster.seen.keys() <= known:
        return cluster
    names = set(cluster.ring_state.members)
    return cluster._replace(
        members={name: member for name, member in cluster.members.items() if name in names},
        seen={name: seen for name, seen in cluster.seen.items() if name in names},
    )


@lru_cache(maxsize=8)
def _ring(
    owners: tuple[str, ...], epoch: int, lists: Lists, n: int, sites: tuple[Site, ...]
) -> Ring:
    """Return a shared `Ring`, so that all callers benefit from the ring's internal caches."""
    return Ring(owners, epoch, lists, n, sites)


def _changed(mine: Mapping[str, Entry], known: Mapping[str, Entry]) -> dict[str, Entry]:
    """Return the entries of `mine` that are missing or different in `known`."""
    if mine is known:
        return {}
    # Within one process equal entries are usually the same object, which is quicker to compare.
    return {
        name: entry
        for name, entry in mine.items()
        if (other := known.get(name)) is not entry and other != entry
    }


def _latest(
    mine: Mapping[str, Entry],
    received: Mapping[str, Entry],
    version_key: Callable[[Entry], tuple[Any, ...]],
) -> Mapping[str, Entry]:
    """Return the latest version of each entry, or `mine` itself if `received` adds nothing."""
    if received is mine:
        return mine
    later = {
        name: entry
        for name, entry in received.items()
        if (known := mine.get(name)) is not entry
        and (known is None or (entry != known and version_key(entry) > version_key(known)))
    }
    return {**mine, **later} if later else mine


def without(names: Sequence[str], gone: Collection[str]) -> tuple[str, ...]:
    return tuple(name for name in names if name not in gone)
