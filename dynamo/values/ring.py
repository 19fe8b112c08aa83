"""The consistent-hash ring: which nodes store a key.

The hash space is divided into Q equal partitions, and each has one owner (strategy 3 in section 6.2
of the Dynamo paper). A key's *preference list* has the N nodes that store its partition. In the
paper these are the owner and the next N-1 distinct nodes around the ring, and so they are in a new
cluster of equal nodes. Such lists can't follow hosts, zones and capacities, so a ring may also have
explicit ones: see `rebalance`.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property, lru_cache
from itertools import chain, islice
from typing import NamedTuple

from dynamo.values.claim import claim as claim
from dynamo.values.domains import Domains, Site
from dynamo.values.hashing import hash_function
from dynamo.values.rebalance import Lists

_hash = hash_function(8)


class Placement(NamedTuple):
    """A node that takes part in a request. For a fallback, `hint_for` names the absent owner."""

    node: str
    hint_for: str | None = None


RECORDS = PROMISED, ACCEPTED = "\U0010ffffpromised:", "\U0010ffffaccepted:"
"""The prefixes of the reserved keys that store a key's Paxos state.

Prefix + key is in the same partition as the key; see `dynamo.protocol.paxos.records`. The
prefixes begin with a Unicode noncharacter, which ordinary strings don't contain.
"""


def routing_part(key: str) -> str:
    """Return the part of a key that is hashed: the string in its first braces, or the whole key.

    Keys with the same routing part are stored on the same nodes.

    >>> routing_part("file:{4f2a:00003}:00007"), routing_part("plain"), routing_part("a{}b")
    ('4f2a:00003', 'plain', 'a{}b')
    """
    if key.startswith(RECORDS):
        key = key.partition(":")[2]
    if "{" not in key:
        return key
    start = key.find("{")
    end = key.find("}", start + 1)
    return key[start + 1 : end] if end > start + 1 else key


def position(key: str) -> int:
    """Return the position of `key` on the ring, which is a 64-bit hash of its routing part."""
    part = routing_part(key).encode("utf-8", "surrogatepass")
    return int.from_bytes(_hash(part), "big")


@lru_cache(maxsize=8192)  # one request needs the partition of its key several times
def _partition_of(key: str, partitions: int) -> int:
    return position(key) * partitions >> 64


@dataclass(frozen=True)
class Ring:
    """The owner of each partition. The number of partitions is a power of two.

    >>> ring = Ring(claim(["n1", "n2", "n3"], partitions=8, n=3))
    >>> sorted(ring.preference_list("some key", n=3))
    ['n1', 'n2', 'n3']
    """

    owners: tuple[str, ...]
    epoch: int = 1
    lists: Lists = ()
    """The preference list of each partition, its owner first; () if they follow from `owners`."""
    n: int = 3
    """The default number of replicas, for requests that don't specify one."""
    sites: tuple[Site, ...] = ()
    """Each node's host, zone and capacity; empty if these are unknown."""

    def __post_init__(self) -> None:
        count = len(self.owners)
        if count == 0 or count & (count - 1):
            raise ValueError(f"the number of partitions must be a power of two, not {count}")

    @cached_property
    def members(self) -> tuple[str, ...]:
        """The nodes that store at least one partition, in order of name."""
        return tuple(sorted({*self.owners, *chain.from_iterable(self.lists)}))

    @cached_property
    def replicas(self) -> int:
        """How many copies a key really has: `n`, unless there are fewer members."""
        return min(self.n, len(self.members))

    @cached_property
    def domains(self) -> Domains:
        members = set(self.members)
        return Domains((site for site in self.sites if site.node in members), self.n)

    @cached_property
    def preference_lists(self) -> Lists:
        """The `n` owners of each partition."""
        return tuple(self.partition_owners(p, self.n) for p in range(len(self.owners)))

    def capped(self, n: int) -> int:
        """Return the number of replicas for a request's `n`, where 0 means the ring's number.

        A request can't add replicas, because nodes delete the copies that they don't own.
        """
        return n if n and n < self.n else self.n

    def quorum(self, configured: int, n: int = 0, requested: int = 0) -> int:
        """Return R or W for a request that asks for `requested` of `n` replicas.

        The default is the `configured` value, or a majority of the replicas if that is 0, capped at
        `n`. A `requested` value is capped only if `n` is too.

        >>> ring = Ring(("a", "b", "c", "d"), n=4)
        >>> ring.quorum(0), ring.quorum(2), ring.quorum(0, n=1), ring.quorum(0, n=9, requested=5)
        (3, 2, 1, 4)
        """
        if requested:
            return min(requested, self.replicas) if n > self.n else requested
        return min(configured or self.replicas // 2 + 1, self.capped(n))

    @cached_property
    def _walks(self) -> list[tuple[str, ...]]:
        """Cache: for each partition, the first nodes of a walk around the ring from it."""
        return list(self.lists) or [()] * len(self.owners)

    @cached_property
    def _partitions(self) -> dict[int, dict[str, tuple[int, ...]]]:
        """Cache of `held_by`: n -> node -> partitions."""
        return {}

    def partition_of(self, key: str) -> int:
        """Return the partition of `key`, which is the leading bits of its ring position."""
        return _partition_of(key, len(self.owners))

    def preference_list(self, key: str, n: int) -> tuple[str, ...]:
        """Return the `n` nodes that should store `key`, or all members if there are fewer."""
        # `partition_owners` is inlined here because this is a hot path.
        partition = self.partition_of(key)
        cached = self._walks[partition]
        return cached[:n] if len(cached) >= n else self._first_nodes(partition, n)

    def partition_owners(self, partition: int, n: int) -> tuple[str, ...]:
        """Return the preference list of `partition`: the `n` nodes that should store its keys."""
        cached = self._walks[partition]
        return cached[:n] if len(cached) >= n else self._first_nodes(partition, n)

    def held_by(self, node: str, n: int) -> tuple[int, ...]:
        """Return the partitions that have `node` among their `n` owners, in order.

        >>> Ring(("n1", "n2", "n3", "n4")).held_by("n1", n=2)
        (0, 3)
        """
        if n not in self._partitions:
            held: dict[str, list[int]] = {}
            for partition in range(len(self.owners)):
                for owner in self.partition_owners(partition, n):
                    held.setdefault(owner, []).append(partition)
            self._partitions[n] = {owner: tuple(parts) for owner, parts in held.items()}
        return self._partitions[n].get(node, ())

    def _first_nodes(self, partition: int, count: int) -> tuple[str, ...]:
        """Return and cache the first `count` nodes of a walk around the ring from `partition`."""
        cached = self._walks[partition]
        if len(cached) < min(count, len(self.members)):
            cached = self._walks[partition] = tuple(islice(self._walk(partition), count))
        return cached[:count]

    def _walk(self, partition: int) -> Iterator[str]:
        """Yield all members: the partition's explicit list first, then the rest in ring order."""
        visited: set[str] = set()
        around = islice(self.owners, partition, None), islice(self.owners, partition)
        for owner in chain(self.lists[partition] if self.lists else (), *around, self.members):
            if owner not in visited:
                visited.add(owner)
                yield owner

    def _nodes_after(self, partition: int, n: int) -> Iterator[str]:
        """Yield the nodes of the walk around the ring from `partition`, skipping the first `n`."""
        for index in range(n, len(self.members)):
            cached = self._walks[partition]
            if index >= len(cached):
                cached = self._first_nodes(partition, 2 * index + 1)
            yield cached[index]

    def walk(self, key: str) -> Iterator[str]:
        """Return all members in the order of a walk around the ring from `key`."""
        return self._nodes_after(self.partition_of(key), 0)

    def placements(self, key: str, n: int, up: Collection[str]) -> list[Placement]:
        """Return the `n` nodes that take part in a request if only the nodes in `up` answer.

        Each owner that is down is replaced by a fallback (the paper's sloppy quorum, section 4.6).
        With too few nodes up the list is shorter.
        """
        partition = self.partition_of(key)
        return self.with_fallbacks(partition, self.partition_owners(partition, n), up)

    def with_fallbacks(
        self, partition: int, owners: Sequence[str], up: Collection[str]
    ) -> list[Placement]:
        """Return `owners` with each owner that is down replaced by a fallback, if one is up.

        Fallbacks with the fewest other copies in their zone and on their host are preferred.
        Among those, the next node around the ring is chosen.
        """
        if all(map(up.__contains__, owners)):  # the usual case
            return list(map(Placement, owners))
        chosen = [owner for owner in owners if owner in up]
        placements = []
        for owner in owners:
            if owner in up:
                placements.append(Placement(owner))
            elif fallback := self._fallback(partition, owners, chosen, up):
                placements.append(Placement(fallback, hint_for=owner))
                chosen.append(fallback)
        return placements

    def _fallback(
        self, partition: int, owners: Sequence[str], chosen: Sequence[str], up: Collection[str]
    ) -> str:
        free = (
            node
            for node in self._nodes_after(partition, 0)
            if node in up and node not in owners and node not in chosen
        )
        if not self.domains.matter:
            return next(free, "")
        return min(free, key=lambda node: self.domains.crowding(node, chosen), default="")
