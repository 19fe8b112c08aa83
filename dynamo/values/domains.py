"""Failure domains: nodes that fail together, because they share a host or a zone.

The replicas of a partition are *spread* if no zone has more of them than the cluster makes
necessary, and then no host. With three replicas that is one in each of three zones, or at most two
in each of two. Nodes without a zone are all in the same one.

Sources: the Dynamo paper, section 4.6; Cassandra's `NetworkTopologyStrategy`.
"""

from collections import Counter
from collections.abc import Collection, Iterable
from itertools import count
from typing import NamedTuple


class Site(NamedTuple):
    """Where a node is, and how large: its share of the data follows `capacity`."""

    node: str
    host: str
    zone: str = ""
    capacity: float = 1.0


class Domains:
    """The zones and hosts of some nodes, and how many of `n` replicas each may have.

    >>> domains = Domains([Site("a", "h1"), Site("b", "h1"), Site("c", "h1"), Site("d", "h2")], 3)
    >>> domains.host_limit, domains.is_spread("abc"), domains.is_spread("abd")
    (2, False, True)
    """

    def __init__(self, sites: Iterable[Site], n: int) -> None:
        self.zones: dict[str, str] = {}
        self.hosts: dict[str, tuple[str, str]] = {}
        """A host is named with its zone, so that it is in one zone whatever the sites say."""
        for site in sites:
            self.zones[site.node], self.hosts[site.node] = site.zone, (site.zone, site.host)
        self.n = n = min(n, len(self.zones))
        in_zone = Counter(self.zones.values())
        on_host = Counter(self.hosts.values())
        self.zone_limit = next(z for z in count(1) if self._room(on_host, z, n) >= n)
        self.host_limit = next(h for h in count(1) if self._room(on_host, self.zone_limit, h) >= n)
        self.matter = any(
            min(size, n) > limit
            for sizes, limit in ((in_zone, self.zone_limit), (on_host, self.host_limit))
            for size in sizes.values()
        )
        """False if any `n` of the nodes are spread."""

    @staticmethod
    def _room(on_host: Counter[tuple[str, str]], zone_limit: int, host_limit: int) -> int:
        """How many replicas of one partition fit within these limits."""
        in_zone = Counter[str]()
        for (zone, _), nodes in on_host.items():
            in_zone[zone] += min(nodes, host_limit)
        return sum(min(replicas, zone_limit) for replicas in in_zone.values())

    def crowding(self, node: str, others: Iterable[str]) -> tuple[bool, int, int]:
        """Whether `node` would exceed a limit beside `others`, and how many of them are in its zone
        and on its host. The least is the best place for one more replica."""
        zones = self.zones
        hosts = self.hosts
        in_zone = on_host = 0
        if node in zones:
            for other in others:
                in_zone += zones.get(other) == zones[node]
                on_host += hosts.get(other) == hosts[node]
        return in_zone >= self.zone_limit or on_host >= self.host_limit, in_zone, on_host

    def fits(self, node: str, others: Collection[str]) -> bool:
        """True if `node` can have a replica beside `others`."""
        return node not in others and not (self.matter and self.crowding(node, others)[0])

    def extended(self, nodes: Iterable[str], more: Iterable[str]) -> list[str]:
        """`nodes`, followed by each of `more` that still fits."""
        chosen = list(nodes)
        for node in more:
            if self.fits(node, chosen):
                chosen.append(node)
        return chosen

    def is_spread(self, nodes: Collection[str]) -> bool:
        return len(self.extended((), nodes)) == len(nodes)


UNKNOWN = Domains((), 0)
"""For nodes whose sites are not known: any of them are spread."""
