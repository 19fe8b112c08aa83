"""Which partitions a change of the ring moves, and warnings about the new ring.

`dynamo plan` shows both before the change. The ownership handoff then moves exactly these
partitions.
"""

from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass

from dynamo.values.domains import Domains, Site
from dynamo.values.ring import Ring


@dataclass(frozen=True)
class Move:
    """A partition whose owners change: `takers` gain it, `givers` lose it.

    Both are in the order of the preference lists. Their lengths differ if the number of replicas
    changes.
    """

    partition: int
    takers: tuple[str, ...]
    givers: tuple[str, ...]


def moves(present: Ring, target: Ring, n: int = 0) -> list[Move]:
    """Return the partitions whose `n` owners change. By default, each ring's own `n` is used.

    This compares whole preference lists: a partition with a new first owner may move no data, and
    one that keeps its first owner may move some.

    >>> moves(Ring(("a", "b", "a", "c")), Ring(("d", "b", "a", "c")), n=2)
    ... # doctest: +NORMALIZE_WHITESPACE
    [Move(partition=0, takers=('d',), givers=('a',)),
     Move(partition=3, takers=('d',), givers=('a',))]
    """
    if len(present.owners) != len(target.owners):
        raise ValueError(
            f"the present ring has {len(present.owners)} partitions, the target "
            f"{len(target.owners)}: their number can't change"
        )
    changed = []
    for partition in range(len(present.owners)):
        before = present.partition_owners(partition, n or present.n)
        after = target.partition_owners(partition, n or target.n)
        takers = tuple(node for node in after if node not in before)
        givers = tuple(node for node in before if node not in after)
        if takers or givers:
            changed.append(Move(partition, takers, givers))
    return changed


def predecessors(before: Sequence[str], after: Sequence[str], node: str) -> Sequence[str]:
    """Return the old owners with which `node` must sync to take its place in the list `after`.

    A request with a lower `n` uses only the first `n` owners. So a node that enters such a prefix
    needs the copies of the nodes that were ahead of it in the preference list `before`.

    >>> [predecessors("abc", "bdc", node) for node in "bdc"], predecessors("abc", "abd", "d")
    (['a', 'ab', ''], '')
    """
    longest_prefix = max(len(before), len(after)) - 1
    old_place = min(before.index(node), longest_prefix) if node in before else longest_prefix
    return before[:old_place] if node in after[:old_place] else before[:0]


def promotions(present: Ring, target: Ring, node: str) -> list[int]:
    """Return the partitions that `node` keeps, and in whose preference lists it moves forward.

    >>> promotions(Ring(("a", "b"), n=2), Ring(("b", "a"), n=2), "a")
    [1]
    """
    before = present.preference_lists
    after = target.preference_lists
    return [p for p in present.held_by(node, present.n) if predecessors(before[p], after[p], node)]


def receivers(present: Ring, target: Ring) -> set[str]:
    """Return the nodes that gain a partition, and so need free space for the change to end."""
    return {taker for move in moves(present, target) for taker in move.takers}


def warnings(ring: Ring, sites: Collection[Site]) -> list[str]:
    """Return a one-line warning for each problem of a ring whose members are at `sites`.

    >>> warnings(Ring(("n1", "n2"), n=3), [Site("n1", "10.0.0.1"), Site("n2", "10.0.0.1")])
    ['every key has 2 replicas, not 3: only 2 members own partitions']
    """
    return [*_too_few(ring), *filter(None, [crowding(ring, sites)])]


def _too_few(ring: Ring) -> list[str]:
    count = len(ring.members)
    if count >= ring.n:
        return []
    replicas = "1 replica" if count == 1 else f"{count} replicas"
    members = "1 member owns" if count == 1 else f"{count} members own"
    return [f"every key has {replicas}, not {ring.n}: only {members} partitions"]


def crowding(ring: Ring, sites: Collection[Site]) -> str:
    """Return a warning if replicas share a zone or host unnecessarily, otherwise ""."""
    domains = Domains(sites, ring.n)
    lists = ring.preference_lists
    crowded = [p for p, nodes in enumerate(lists) if not domains.is_spread(nodes)]
    if not crowded:
        return ""
    owners = [site for site in sites if site.node in lists[crowded[0]]]
    [(zone, in_zone)] = Counter(site.zone for site in owners).most_common(1)
    [(host, on_host)] = Counter(site.host for site in owners).most_common(1)
    if in_zone > domains.zone_limit:
        domain = "in one zone"
        example = f"{in_zone} in {zone or 'the one without a name'}"
    else:
        domain = "on one host"
        example = f"{on_host} on {host}"
    return (
        f"{len(crowded)} of {len(lists)} partitions have more replicas {domain} than necessary "
        f"(partition {crowded[0]} has {example})"
    )
