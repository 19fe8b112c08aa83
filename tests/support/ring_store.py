"""A store in memory that places its keys on a ring, for tests of placement."""

from dynamo.store import MemoryStore, Neighbourhood
from dynamo.values.domains import Site
from dynamo.values.rebalance import rebalance
from dynamo.values.ring import Ring, claim


class StoreWithRing(MemoryStore):
    def __init__(self, ring: Ring) -> None:
        super().__init__()
        self.ring = ring
        self.lookups = 0
        self.neighbourhood = Neighbourhood()
        self.short_of_space = frozenset()

    def locate(self, key):
        self.lookups += 1
        return self.ring.preference_list(key, self.ring.n)

    def _partition_owners(self):
        return self.ring.preference_lists

    def _neighbourhood(self):
        return self.neighbourhood

    def _short_of_space(self):
        return self.short_of_space


def equal_nodes(count: int, copies: int = 3) -> StoreWithRing:
    names = [f"n{number}" for number in range(count)]
    return StoreWithRing(Ring(claim(names, partitions=64, n=copies), n=copies))


def on_sites(sites: list[Site]) -> StoreWithRing:
    """Return a store with three replicas, which are spread over hosts, zones and capacities."""
    start = Ring(claim([site.node for site in sites], partitions=64, n=3), n=3)
    lists = rebalance(start.preference_lists, sites, 3)
    return StoreWithRing(Ring(tuple(owners[0] for owners in lists), lists=lists, n=3))
