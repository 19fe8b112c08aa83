"""Chooses the node to which a client sends a request."""

from collections.abc import Iterable, Mapping, Sequence

from dynamo.net.client.calls import Operation
from dynamo.net.client.hedged_requests import HedgedRequests
from dynamo.net.client.surroundings import Nodes
from dynamo.net.traffic import Traffic
from dynamo.protocol.messages import Envelope, Get, KeyRequest, ListKeys, Put

SPILL_OVER_AT = 200
"""The queue length for one node at which requests go to another owner of the key instead."""


def _keeps_order(operation: Operation) -> bool:
    """Return whether the operation must try the key's owners in preference-list order.

    If all clients use that order, one node sees conflicting conditional puts, and serializes
    Paxos rounds that would outbid each other. A read without a ballot may go to any owner at
    first. After a failure it uses the order too, so that its call asks every owner.
    """
    if operation.round:
        return bool(operation.round.ballot or operation.tried)
    return isinstance(operation.request, Put) and bool(operation.request.condition)


def candidates_for(operation: Operation, nodes: Nodes, *, forwards: bool) -> list[str]:
    """Return the nodes that are up and have not yet been asked, best first.

    These are owners of the key. If no owner is left and `forwards` is set, they are the other
    nodes, which will forward the request.
    """
    known = nodes.known
    links = nodes.links
    request = operation.request
    if known is None:
        return []
    ring, n = known
    usable = [
        node
        for node in nodes.favourites
        if links[node].up and node not in operation.tried and node not in operation.asked
    ]
    if isinstance(request, KeyRequest):
        owners = ring.preference_list(operation.key, ring.capped(request.n))
    elif isinstance(request, ListKeys) and request.partition is not None:
        owners = ring.partition_owners(request.partition, n)
    else:
        return usable
    if _keeps_order(operation):
        candidates = [node for node in owners if node in usable]
    else:
        candidates = [node for node in usable if node in owners]
    return candidates or (usable if forwards else [])


def on_own_host(operation: Operation, candidates: Iterable[str], nodes: Nodes) -> list[str]:
    """Return the candidates that bulk work can reach without crossing the network."""
    is_bulk = operation.traffic is Traffic.BULK
    return [node for node in candidates if node in nodes.near] if is_bulk else []


def is_arriving(id: int, node: str, nodes: Nodes) -> bool:
    """Return whether a reply to the request `id` may be arriving from `node`."""
    return node in nodes.links and nodes.links[node].is_receiving(id)


def choose(
    operation: Operation,
    nodes: Nodes,
    hedged: HedgedRequests,
    chosen: Mapping[str, Sequence[Envelope]],
    now: float,
) -> str | None:
    """Return the node to send `operation` to, or None, and set `operation.may_return`.

    Requests to one node travel together, so a client prefers the first of its favourites that
    owns the key, until `SPILL_OVER_AT` requests are queued for it. Large batches go to the
    least busy owner, so that several nodes work at the same time. But bulk work stays on the
    client's host if an owner is there. If no owner is up, another node is used, which forwards the
    request. `chosen` has the requests about to be sent.
    """
    links = nodes.links
    request = operation.request
    candidates = candidates_for(operation, nodes, forwards=True)
    operation.may_return = len(candidates) > 1
    if not candidates:
        return None
    if _keeps_order(operation):
        # Don't skip a node that was slow earlier: it gives the request back if it still is.
        return candidates[0]
    candidates = hedged.quick(candidates, now) or candidates
    if not isinstance(request, KeyRequest):
        return candidates[0]
    if isinstance(request, Get):
        candidates = hedged.by_link_speed(candidates, now)
    if operation.overtaken:
        # The put needs to learn from each owner how old the competing write is. A coordinator
        # reports its own answer soonest, so the owners take turns.
        return candidates[operation.overtaken[0].rounds % len(candidates)]
    candidates = on_own_host(operation, candidates, nodes) or candidates
    sent = {node: len(chosen.get(node, ())) for node in candidates}
    if not operation.is_large:
        for node, count in sent.items():
            if links[node].backlog + count < SPILL_OVER_AT:
                return node
    return min(sent, key=lambda node: links[node].unanswered + sent[node])
