"""Chooses the preference lists after a join, so that the old members need no free space.

Operators add a node when the disks are full. So copies move only to the joiners, even if that
leaves the old members a little uneven. And no old member moves forward in a list, because it would
have to fetch the values that were put with a lower `n` (`dynamo.values.moves.predecessors`).
"""

from collections.abc import Collection, Sequence
from itertools import chain

from dynamo.values.domains import UNKNOWN, Domains, Site
from dynamo.values.rebalance import Lists, Table, first_owners, shares


def add_joiners(present: Lists, sites: Sequence[Site], n: int) -> Lists | None:
    """Return lists in which only the nodes at `sites` that are not in `present` gain partitions.

    Returns None if the failure domains don't allow that.

    >>> add_joiners((("a", "b"), ("b", "a"), ("a", "b")), [Site(x, x) for x in "abc"], n=2)
    (('c', 'b'), ('b', 'a'), ('a', 'c'))
    """
    sites = sorted(sites)
    domains = Domains(sites, n)
    old_members = set(chain.from_iterable(present))
    joiners = [site.node for site in sites if site.node not in old_members]
    choices = [dict.fromkeys([*nodes, *joiners]) for nodes in present]
    if any(len(domains.extended((), nodes)) < domains.n for nodes in choices):
        return None

    # The copies that move decide who can be a first owner: if a first owner gives its copy away, a
    # joiner must take its place. So plan the first owners now, and prefer moves that suit the plan.
    wanted = shares(present, sites, n, only_joiners_gain=True)
    first_choices = [dict.fromkeys([nodes[0], *joiners]) for nodes in present]
    planned = first_owners(present, wanted, first_choices)

    def suits_plan(partition: int, nodes: Collection[str]) -> bool:
        return planned[partition] in _orders(present[partition], nodes, domains)

    def adds_planned_joiner(partition: int, nodes: Collection[str]) -> bool:
        return set(nodes) - old_members == {planned[partition]} and suits_plan(partition, nodes)

    def keeps_order_spread(partition: int, nodes: Collection[str]) -> bool:
        before = present[partition]
        return bool(_orders(before, nodes, domains)) or not _orders(before, before, domains)

    copies = Table(present, wanted, domains, choices)
    copies.balance(domains.n, rules=(adds_planned_joiner, suits_plan, keeps_order_spread))
    if set(chain.from_iterable(copies.lists)) != wanted.keys():
        return None
    orders = [
        _orders(before, nodes, domains) or _orders(before, nodes, UNKNOWN)
        for before, nodes in zip(present, copies.lists)
    ]
    firsts = first_owners(present, wanted, orders)
    return tuple(by_first[first] for first, by_first in zip(firsts, orders))


def _orders(
    before: Sequence[str], nodes: Collection[str], domains: Domains
) -> dict[str, tuple[str, ...]]:
    """Return, by first owner, orders of `nodes` in which no node of `before` moves forward.

    Every prefix of such an order is spread over `domains`, because a request with a lower `n` uses
    only a prefix. The result is empty if no order meets both conditions.
    """
    kept = [node for node in before if node in nodes]
    joiners = [node for node in nodes if node not in before]

    def completed(order: tuple[str, ...]) -> tuple[str, ...] | None:
        rest = [node for node in (*kept, *joiners) if node not in order]
        if not rest:
            return order
        if domains.matter:
            least = min(domains.crowding(node, order) for node in rest)
            rest = [node for node in rest if domains.crowding(node, order) == least]
        allowed = [node for node in rest if node not in before[len(order) + 1 :]]
        return completed((*order, allowed[0])) if allowed else None

    orders = {node: completed((node,)) for node in nodes if node not in before[1:]}
    return {first: order for first, order in orders.items() if order}
