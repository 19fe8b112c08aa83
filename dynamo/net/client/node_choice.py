"""Which node a client asks."""

from collections.abc import Mapping, Sequence

from dynamo.net.client.calls import Operation
from dynamo.net.client.ring_refresh import RingRefresh
from dynamo.net.client.second_requests import SecondRequests
from dynamo.protocol.messages import Envelope, KeyRequest, ListKeys, Put

SPILL_OVER_AT = 200
"""Requests queued for one node before another owner of the key is used instead."""


def _keeps_order(operation: Operation) -> bool:
    """True if all clients ask the owners in the same order. Then one node sees conflicting puts,
    and runs rounds in turn that would outbid each other. A look may go to any owner at first; after
    a failure it follows the rounds of its call, so that each owner is asked."""
    if operation.round:
        return bool(operation.round.ballot or operation.tried)
    return isinstance(operation.request, Put) and bool(operation.request.condition)


def candidates_for(operation: Operation, nodes: RingRefresh, *, forwards: bool) -> list[str]:
    """The nodes that can still be asked, in the order of preference: the owners of the key, or
    if none is left and with `forwards`, the others."""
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
        owners = ring.preference_list(operation.key, request.n or n)
    elif isinstance(request, ListKeys) and request.partition is not None:
        owners = ring.partition_owners(request.partition, n)
    else:
        return usable
    if _keeps_order(operation):
        candidates = [node for node in owners if node in usable]
    else:
        candidates = [node for node in usable if node in owners]
    return candidates or (usable if forwards else [])


def choose(
    operation: Operation,
    nodes: RingRefresh,
    second: SecondRequests,
    chosen: Mapping[str, Sequence[Envelope]],
    now: float,
) -> str | None:
    """The node to send `operation` to, or None if there is none now. Sets its `may_return`.

    Requests to one node travel together, so a client prefers the first of its favourites that
    owns the key, until `SPILL_OVER_AT` requests are queued for it. Large batches go to the
    least busy owner, so that several nodes work at the same time. If no owner is up, another
    node is used, which forwards the request. `chosen` has the requests about to be sent.
    """
    links = nodes.links
    request = operation.request
    candidates = candidates_for(operation, nodes, forwards=True)
    operation.may_return = len(candidates) > 1
    if not candidates:
        return None
    if _keeps_order(operation):
        # Only that node knows whether it is overdue at this moment.
        return candidates[0]
    candidates = second.quick(candidates, now) or candidates
    if not isinstance(request, KeyRequest):
        return candidates[0]
    if operation.overtaken:
        # A coordinator reports its own ages soonest, so each owner gets its turn.
        return candidates[operation.overtaken[0].rounds % len(candidates)]
    sent = {node: len(chosen.get(node, ())) for node in candidates}
    if not operation.is_large:
        for node, count in sent.items():
            if links[node].backlog + count < SPILL_OVER_AT:
                return node
    return min(sent, key=lambda node: links[node].unanswered + sent[node])
