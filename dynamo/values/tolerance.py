"""Describes in one sentence how many zones, hosts or nodes a cluster can afford to lose.

Data is safe while one of the W copies of each acknowledged write is left. The store serves while
each partition has R and W replicas left, and jobs run while a majority of masters is left.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import accumulate
from typing import NamedTuple

from dynamo.values.domains import Site


class _Limit(NamedTuple):
    """How many zones or hosts may be lost in the worst case, and the most critical of them."""

    domains: int
    worst: str


def sentence(
    lists: Iterable[Sequence[str]], r: int, w: int, nodes: Iterable[Site], masters: Sequence[Site]
) -> str:
    """Return a sentence that says what a cluster with these preference `lists` may lose at once.

    >>> nodes = [Site("a", "h1"), Site("b", "h2"), Site("c", "h3")]
    >>> sentence(["abc"], 2, 2, nodes, masters=[])
    'any one host may be lost without losing data or service'
    """
    groups = sorted({tuple(sorted(owners)) for owners in lists})
    sites = {site.node: site for site in nodes}
    n = len(groups[0])
    data = _losable(groups, min(w, n) - 1, sites, masters=())
    service = _losable(groups, n - max(r, w), sites, masters)
    if data == service:
        return f"{data} may be lost without losing data or service"
    return f"{data} may be lost without losing data, and {service} without losing service"


def _losable(
    groups: Sequence[Sequence[str]], spare: int, sites: Mapping[str, Site], masters: Sequence[Site]
) -> str:
    """Return a phrase such as "any one host" for the largest failure that is tolerable.

    A failure is tolerable if it affects at most `spare` nodes of each group of replicas, and
    only a minority of the masters.
    """
    spare_masters = (len(masters) - 1) // 2
    has_zones = any(site.zone for site in sites.values())
    exceptions: list[str] = []
    by_masters = False
    for kind in ("zone", "host") if has_zones else ("host",):
        limit = _limit(([getattr(sites[node], kind) for node in nodes] for nodes in groups), spare)
        of_masters = [getattr(master, kind) for master in masters]
        for_jobs = _limit([of_masters], spare_masters) if masters else limit
        if domains := min(limit.domains, for_jobs.domains):
            return _phrase(domains, kind, exceptions)
        by_masters = limit.domains > 0
        worst = for_jobs.worst if by_masters else limit.worst
        exceptions = [f"not {kind} {worst}" if worst else "not all nodes without a zone"]
        if by_masters:
            exceptions[0] += f", with {_of_masters(of_masters.count(worst), len(masters))}"
    if spare < 1:
        return "no node"
    if masters and not spare_masters and not by_masters:
        exceptions.insert(0, "no master")
    return _phrase(spare, "node", exceptions)


def _limit(groups: Iterable[Collection[str]], spare: int) -> _Limit:
    """Return how many failure domains may be lost if each group can spare `spare` servers.

    Each group lists the failure domain of each of its servers.
    """
    limits = []
    for group in groups:
        largest = Counter(group).most_common()
        domains = sum(lost <= spare for lost in accumulate(size for _, size in largest))
        limits.append(_Limit(domains, largest[0][0]))
    return min(limits)


def _of_masters(count: int, total: int) -> str:
    return "the only master" if total == 1 else f"{count} of the {total} masters"


def _phrase(count: int, kind: str, exceptions: Sequence[str]) -> str:
    what = f"any one {kind}" if count == 1 else f"any {count} {kind}s"
    return f"{what} (but {', and '.join(exceptions)})" if exceptions else what
