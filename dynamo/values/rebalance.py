"""Adapts the preference lists to new nodes, sites or replica counts, while moving little data.

1. Each node gets its *share*: the number of partitions that it should store.
2. Each list keeps its remaining nodes, within the zone and host limits, and is filled up to N.
3. Nodes above their share give copies to nodes below theirs. Where the domains forbid that, copies
   move along a path of nodes. Paths that add the fewest transfers come first, as in the method of
   successive shortest paths for a minimum-cost flow.
4. The first position in the lists is balanced in the same way. That moves only the values that
   were put with a lower `n` (`dynamo.values.moves.predecessors`).

Nothing is random: every machine computes the same lists. The result must also be the same in every
release, because each node computes it for itself when a dead member is removed during a change.

Source: Garage also computes its layout as a flow (Oulamara and Auvolat, "An algorithm for
geo-distributed and redundant storage in Garage", 2023).
"""

import heapq
import math
from collections import Counter, deque
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from itertools import chain, product
from typing import NamedTuple

from dynamo.values.domains import UNKNOWN, Domains, Site

Lists = tuple[tuple[str, ...], ...]
"""The preference list of each partition."""

Rule = Callable[[int, Collection[str]], bool]
"""A function that returns whether a move may give a partition these owners."""

_SCATTER = 0x9E3779B1
"""An odd factor permutes the partitions, so that a node takes them from all around the ring."""


def rebalance(present: Lists, sites: Sequence[Site], n: int) -> Lists:
    """Return balanced preference lists that respect the failure domains.

    Each list contains `n` of the nodes at `sites`, or all of them if there are fewer.

    >>> sites = [Site("a", "h1"), Site("b", "h1"), Site("c", "h2")]
    >>> [sorted(nodes) for nodes in rebalance((("a", "b"), ("b", "a")), sites, n=2)]
    [['a', 'c'], ['b', 'c']]
    """
    sites = sorted(sites)
    domains = Domains(sites, n)
    wanted = shares(present, sites, n)
    copies = Table(present, wanted, domains, [wanted.keys()] * len(present))
    copies.balance(domains.n)
    firsts = first_owners(present, wanted, copies.lists)
    return tuple(_ordered(first, nodes, domains) for first, nodes in zip(firsts, copies.lists))


def first_owners(
    present: Lists, wanted: Mapping[str, int], choices: Sequence[Collection[str]]
) -> list[str]:
    """Choose each partition's first owner from its `choices`, in proportion to `wanted`.

    A first owner stores the keys that have a single replica, and does the partition's periodic
    work.
    """
    by_share = [Site(node, "", capacity=share) for node, share in wanted.items()]
    first = tuple(nodes[:1] for nodes in present)
    firsts = Table(first, shares(first, by_share, 1), UNKNOWN, choices)
    firsts.balance(1)
    return [node for (node,) in firsts.lists]


def shares(
    present: Lists, sites: Sequence[Site], n: int, *, only_joiners_gain: bool = False
) -> dict[str, int]:
    """Return how many partitions each node should store, which is at least one.

    Each copy in turn goes to the node that would then be least full, within the zone and host
    limits (D'Hondt's method). This maximises the usable space. Ties go to the node that already
    stores the copy. With `only_joiners_gain`, no node in `present` is given more than it stores.

    >>> shares(((),) * 8, [Site("a", "h1", capacity=3), Site("b", "h2")], n=1)
    {'a': 6, 'b': 2}
    """
    domains = Domains(sites, n)
    partitions = len(present)
    held = Counter(chain.from_iterable(present))
    assigned = {site.node: 0 for site in sites}
    in_zone = Counter[str]()
    on_host = Counter[tuple[str, str]]()
    queue = sorted((0.0, 0, site) for site in sites)
    remaining = partitions * domains.n
    while remaining:
        site = heapq.heappop(queue)[-1]
        node = site.node
        zone = site.zone
        host = domains.hosts[site.node]
        limit = held[node] if only_joiners_gain and held[node] else partitions
        if (
            assigned[node] < limit
            and in_zone[zone] < partitions * domains.zone_limit
            and on_host[host] < partitions * domains.host_limit
        ):
            remaining -= 1
            assigned[node] += 1
            in_zone[zone] += 1
            on_host[host] += 1
            fullness = (assigned[node] + 1) / site.capacity
            heapq.heappush(queue, (fullness, assigned[node] - held[node], site))
    return assigned


def _ordered(first: str, nodes: Sequence[str], domains: Domains) -> tuple[str, ...]:
    """Order `nodes` so that every prefix of the list is spread over the failure domains too.

    A request that asks for fewer replicas uses only such a prefix.
    """
    ordered = [first]
    rest = [node for node in nodes if node != first]
    while domains.matter and len(rest) > 1:
        ordered.append(min(rest, key=lambda node: domains.crowding(node, ordered)))
        rest.remove(ordered[-1])
    return (*ordered, *rest)


def _allow_all(partition: int, nodes: Collection[str]) -> bool:
    return True


class _Step(NamedTuple):
    """A move in which `taker` replaces `giver` in a partition's preference list.

    `cost` is the resulting change in the number of copies to transfer.
    """

    partition: int
    giver: str
    taker: str
    cost: int


class Table:
    """Preference lists being rebalanced. `choices` gives the nodes allowed in each list."""

    def __init__(
        self,
        present: Lists,
        wanted: Mapping[str, int],
        domains: Domains,
        choices: Sequence[Collection[str]],
    ) -> None:
        self.lists: list[list[str]] = [[] for _ in present]
        self._present = present
        self._domains = domains
        self._choices = choices
        self._allows: Rule = _allow_all
        self._order = [place * _SCATTER % len(present) for place in range(len(present))]
        self._held: dict[str, dict[int, None]] = {node: {} for node in wanted}
        """The partitions of each node, as an ordered set."""
        self._surplus = {node: -share for node, share in wanted.items()}

    def balance(self, n: int, rules: Sequence[Rule] = (_allow_all,)) -> None:
        """Make lists of `n` nodes, in which each node has its share if the `rules` allow that.

        Copies move under the first rule for as long as possible, and then under the next rule.
        """
        self._keep(n)
        self._fill(n)
        for rule, cost in product(rules, (0, 1, 2, math.inf)):
            self._allows = rule
            while self._move_directly(cost):
                pass
            while path := self._find_path(cost):
                self._move_along(path)

    def _keep(self, n: int) -> None:
        """Copy the present lists, dropping the most overloaded nodes where not all can stay."""
        staying = [
            [node for node in nodes if node in choices]
            for nodes, choices in zip(self._present, self._choices)
        ]
        for node in chain.from_iterable(staying):
            self._surplus[node] += 1
        for partition in self._order:
            nodes = staying[partition]
            kept = self._domains.extended((), sorted(nodes, key=self._surplus.__getitem__))[:n]
            for node in nodes:
                self._surplus[node] -= 1
                if node in kept:
                    self._add(partition, node)

    def _fill(self, n: int) -> None:
        for partition in self._order:
            nodes = self.lists[partition]
            while len(nodes) < n:
                neediest = sorted(self._choices[partition], key=self._surplus.__getitem__)
                chosen = next(node for node in neediest if self._domains.fits(node, nodes))
                self._add(partition, chosen)

    def _add(self, partition: int, node: str) -> None:
        self.lists[partition].append(node)
        self._held[node][partition] = None
        self._surplus[node] += 1

    def _move(self, step: _Step) -> None:
        nodes = self.lists[step.partition]
        nodes[nodes.index(step.giver)] = step.taker
        del self._held[step.giver][step.partition]
        self._held[step.taker][step.partition] = None
        self._surplus[step.giver] -= 1
        self._surplus[step.taker] += 1

    def _steps(
        self, partition: int, giver: str, takers: Collection[str], max_cost: float
    ) -> Iterator[_Step]:
        """Yield the allowed moves of `giver`'s copy to one of `takers`, within the cost limit."""
        present = self._present[partition]
        choices = self._choices[partition]
        saved = giver not in present
        others = [node for node in self.lists[partition] if node != giver]
        can_afford_transfer = 1 - saved <= max_cost
        candidates = min(takers, choices, key=len) if can_afford_transfer else present
        for taker in candidates:
            cost = (taker not in present) - saved
            is_allowed = taker != giver and taker in takers and taker in choices
            if (
                is_allowed
                and cost <= max_cost
                and self._domains.fits(taker, others)
                and self._allows(partition, [*others, taker])
            ):
                yield _Step(partition, giver, taker, cost)

    def _move_directly(self, max_cost: float) -> bool:
        """Move up to one copy per partition to a node below its share; return whether any moved."""
        surplus = self._surplus
        has_moved = False
        takers = {
            node: None for node in sorted(surplus, key=surplus.__getitem__) if surplus[node] < 0
        }
        for partition in self._order if takers else ():
            givers = [node for node in self.lists[partition] if surplus[node] > 0]
            givers.sort(key=surplus.__getitem__, reverse=True)
            steps = (
                step for giver in givers for step in self._steps(partition, giver, takers, max_cost)
            )
            if step := next(steps, None):
                self._move(step)
                has_moved = True
                del takers[step.taker]
                if surplus[step.taker]:
                    takers[step.taker] = None  # move this taker to the back of the queue
        return has_moved

    def _find_path(self, max_cost: float) -> tuple[_Step, ...]:
        """Return a chain of moves from a node above its share to a node below its share.

        Each move uses a different partition. Returns () if no chain is within the cost limit.
        """
        best: dict[str, tuple[int, tuple[_Step, ...]]] = {
            node: (0, ()) for node, surplus in self._surplus.items() if surplus > 0
        }
        queue = deque(best)
        while queue:
            giver = queue.popleft()
            cost, path = best[giver]
            passed = {step.giver for step in path}
            used = {step.partition for step in path}
            takers = {
                node: None
                for node in self._held
                if node not in best or (best[node][0] > cost and node not in passed)
            }
            for partition in (p for p in self._held[giver] if p not in used):
                for step in list(self._steps(partition, giver, takers, max_cost - cost)):
                    if self._surplus[step.taker] < 0:
                        return (*path, step)
                    if step.taker not in best or cost + step.cost < best[step.taker][0]:
                        best[step.taker] = cost + step.cost, (*path, step)
                        queue.append(step.taker)
                    if step.cost <= 0:
                        del takers[step.taker]
        return ()

    def _move_along(self, path: Sequence[_Step]) -> None:
        """Apply the moves in `path`, then move more copies along the same nodes at no higher cost.

        The path is reused because a search for each copy would be slow with many partitions.
        """
        first = path[0].giver
        last = path[-1].taker
        for steps in chain([path], zip(*map(self._steps_like, path))):
            if len({step.partition for step in steps}) == len(steps):
                for step in steps:
                    self._move(step)
            if not (self._surplus[first] and self._surplus[last]):
                return

    def _steps_like(self, step: _Step) -> Iterator[_Step]:
        for partition in list(self._held[step.giver]):
            yield from self._steps(partition, step.giver, (step.taker,), step.cost)
