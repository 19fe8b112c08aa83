"""Hedged requests: when a client also asks a second node, and which slow nodes it avoids.

A request that has waited longer than another owner usually takes is sent to that owner too, and
the first answer is used. A node that loses this race despite its head start is avoided for a
while. If all nodes are slow, as under overload or behind a slow link, hedged requests only add
load, so a budget limits them.

Source: Dean and Barroso, "The Tail at Scale" (2013).
"""

from collections import defaultdict
from collections.abc import Mapping

from dynamo.net.transport.link import Patience

MIN_WAIT_S = 0.05
"""The minimum time that a request waits before it is hedged."""
NEAR_WAIT_S = 2.0
"""How long bulk work waits for a node on the client's host before it is hedged on another host.

A busy host delays its own node, which is no reason to load the network.
"""
SHARE = 0.05
"""The share of requests that may be hedged: each answer adds this much to the budget."""
BURST = 10
"""The maximum number of hedged requests that a client can save up. It starts with one."""
AVOID_S = 3.0
"""How long a slow node is avoided before requests try it again."""
SLOW_REPLY_S = 0.1
"""A reply that is still arriving after this time indicates a slow link."""
DEMOTION_FACTOR = 30
MAX_DEMOTION_S = 300.0
"""After a slow reply, gets prefer other nodes for this many times its duration, up to a limit."""


class HedgedRequests:
    """A client's budget of hedged requests, and its record of node latencies. Times are monotonic.

    >>> hedged = HedgedRequests()
    >>> hedged.spend("n2", waited_s=0.01), hedged.spend("n2", waited_s=0.1), hedged.has_budget
    (False, True, False)
    >>> hedged.answered("n2", asked={"n1": 5.0, "n2": 5.1}, now=5.102)
    >>> hedged.quick(["n1", "n2"], now=6.0), hedged.quick(["n1", "n2"], now=9.0)
    (['n2'], ['n1', 'n2'])
    """

    def __init__(self) -> None:
        self._budget = 1.0
        self._usual: defaultdict[str, Patience] = defaultdict(Patience)
        self._avoided_until: dict[str, float] = {}
        self._demoted_until: dict[str, float] = {}

    @property
    def has_budget(self) -> bool:
        return self._budget >= 1

    def spend(self, node: str, waited_s: float) -> bool:
        """Return whether to hedge a request to `node` after `waited_s`, and charge the budget."""
        if not self.has_budget or waited_s < max(MIN_WAIT_S, self._usual[node].expected_s):
            return False
        self._budget -= 1
        return True

    def answered(self, node: str, asked: Mapping[str, float], now: float) -> None:
        """Record that `node` answered first. `asked` says when each node was sent the request."""
        asked_at = asked.get(node, now)
        self._budget = min(self._budget + SHARE, BURST)
        for other, other_asked_at in asked.items():
            if other_asked_at < asked_at:
                self.avoid(other, now)
            else:  # includes a hedged request that lost, so that the next is sent later
                self._usual[other].took(now - asked_at)

    def avoid(self, node: str, now: float) -> None:
        self._avoided_until[node] = now + AVOID_S

    def on_arriving(self, node: str, waited_s: float, now: float) -> None:
        """Record that a reply of `node` is still arriving `waited_s` after its request."""
        if waited_s > SLOW_REPLY_S:
            self._demoted_until[node] = now + min(DEMOTION_FACTOR * waited_s, MAX_DEMOTION_S)

    def by_link_speed(self, nodes: list[str], now: float) -> list[str]:
        """Return the nodes in their given order, but with the recent senders of slow replies last.

        No node is left out, because a large value arrives slowly from all of them.
        """
        if not self._demoted_until:
            return nodes
        return sorted(nodes, key=lambda node: max(self._demoted_until.get(node, now), now))

    def quick(self, nodes: list[str], now: float) -> list[str]:
        """Return the nodes that are not currently avoided for being slow."""
        if not self._avoided_until:
            return nodes
        return [node for node in nodes if self._avoided_until.get(node, now) <= now]
