"""Failure domains: nodes that fail together, because they share a host or a zone.

A partition's replicas are *spread* if no zone, and then no host, stores more of them than the
cluster's shape makes necessary. For three replicas, that means one per zone with three zones,
and at most two per zone with two zones. Nodes without a zone count as a single zone.

Sources: the Dynamo paper, section 4.6; Cassandra's `NetworkTopologyStrategy`.
"""

from collections import Counter
from collections.abc import Collection, Iterable
from itertools import count
from typing import NamedTuple


class Site(NamedTuple):
    """A node's location and size. Its share of the data is proportional to `capacity`."""

    node: str
    host: str
    zone: str = ""
    capacity: float = 1.0


class Domains:
    """The nodes' zones and hosts, and how many of `n` replicas one zone or host may store.

    >>> domains = Domains([Site("a", "h1"), Site("b", "h1"), Site("c", "h1"), Site("d", "h2")], 3)
    >>> domains.host_limit, domains.is_spread("abc"), domains.is_spread("abd")
    (2, False, True)
    """

    def __init__(self, sites: Iterable[Site], n: int) -> None:
        self.zones: dict[str, str] = {}
        self.hosts: dict[str, tuple[str, str]] = {}
        """Each node's (zone, host). The same host name in two zones counts as two hosts."""
        for site in sites:
            self.zones[site.node] = site.zone
            self.hosts[site.node] = (site.zone, site.host)
        self.n = n = min(n, len(self.zones))
        in_zone = Counter(self.zones.values())
        on_host = Counter(self.hosts.values())
        self.zone_limit = next(z for z in count(1) if self._fitting(on_host, z, n) >= n)
        self.host_limit = next(
            h for h in count(1) if self._fitting(on_host, self.zone_limit, h) >= n
        )
        self.matter = any(
            min(size, n) > limit
            for sizes, limit in ((in_zone, self.zone_limit), (on_host, self.host_limit))
            for size in sizes.values()
        )
        """Whether the limits restrict placement. If not, every choice of `n` nodes is allowed."""

    @staticmethod
    def _fitting(on_host: Counter[tuple[str, str]], zone_limit: int, host_limit: int) -> int:
        """Return how many replicas of one partition fit within these limits."""
        in_zone = Counter[str]()
        for (zone, _), nodes in on_host.items():
            in_zone[zone] += min(nodes, host_limit)
        return sum(min(replicas, zone_limit) for replicas in in_zone.values())

    def crowding(self, node: str, others: Iterable[str]) -> tuple[bool, int, int]:
        """Return a sort key for adding a replica on `node` next to `others`; lower is better.

        The key says whether a limit would be exceeded, how many of `others` share the node's
        zone, and how many share its host.
        """
        zones = self.zones
        hosts = self.hosts
        in_zone = on_host = 0
        if node in zones:
            for other in others:
                in_zone += zones.get(other) == zones[node]
                on_host += hosts.get(other) == hosts[node]
        return in_zone >= self.zone_limit or on_host >= self.host_limit, in_zone, on_host

    def fits(self, node: str, others: Collection[str]) -> bool:
        """Return whether `node` can join the replicas `others` within the zone and host limits."""
        return node not in others and not (self.matter and self.crowding(node, others)[0])

    def extended(self, nodes: Iterable[str], more: Iterable[str]) -> list[str]:
        """Return `nodes` plus each node of `more` that stays within the zone and host limits."""
        chosen = list(nodes)
        for node in more:
            if self.fits(node, chosen):
                chosen.append(node)
        return chosen

    def is_spread(self, nodes: Collection[str]) -> bool:
        return len(self.extended((), nodes)) == len(nodes)


UNKNOWN = Domains((), 0)
"""The domains to use when the nodes' sites are unknown. They allow any placement."""
