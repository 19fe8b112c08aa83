"""What a planned membership change would do: the table of `dynamo plan`."""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from typing import Any

from dynamo.cli.views import show
from dynamo.cli.views.node_view import answered, in_natural_order, seen_as_down_by
from dynamo.config import ClusterConfig
from dynamo.values import changes, moves
from dynamo.values.cluster import ClusterState, RingState
from dynamo.values.ring import Ring

Answers = Mapping[str, dict[str, Any] | str]
"""Status of each node by name; an error text if it did not answer."""


def describe(cluster: ClusterState, statuses: Answers, config: ClusterConfig) -> dict[str, Any]:
    """The plan and its effects, in plain values: what --json prints.

    Raises ValueError if it can't be committed, with the reason.
    """
    table, n = cluster.ring_state, cluster.ring_state.n
    planned = changes.commit(cluster, "plan")
    after = planned.ring_state
    present, target = _ring(table), _ring(after)
    found = moves.moves(present, target, n)
    names = {*table.members, *after.members}
    nodes = _nodes(names, [present, target], n, found, partition_sizes(statuses, present, n))
    addresses = {name: member.address for name, member in planned.members.items()}
    stay = [name for name in after.live if name not in after.leaving]
    hosts = {name: addresses[name].rpartition(":")[0] for name in stay}
    return {
        "plan": str(table.ring_version),
        "changes": [str(change) for change in table.staged],
        "nodes": [{"address": addresses.get(node["name"], ""), **node} for node in nodes],
        "moves": [move.__dict__ for move in found],
        "copies": sum(node["gets"] for node in nodes),
        "bytes": sum(node["gets_bytes"] for node in nodes),
        "warnings": [
            *moves.warnings(target, n, hosts),
            *_quorum_warnings(len(stay), config),
            *_down_warnings(after, statuses),
        ],
    }


def _nodes(
    names: Collection[str], rings: list[Ring], n: int, found: list[moves.Move], sizes: list[int]
) -> list[dict[str, Any]]:
    """The partitions that each node owns and holds, in the present and the planned ring, and the
    copies of partitions that it receives and sends."""
    owned = [Counter(ring.owners) for ring in rings]
    held = [holders(ring, n) for ring in rings]
    gets = Counter(taker for move in found for taker in move.takers)
    gives = Counter(giver for move in found for giver in move.givers)
    gets_bytes = Counter[str]()
    for move in found:
        gets_bytes.update(dict.fromkeys(move.takers, sizes[move.partition]))
    return [
        {
            "name": name,
            "owned": [counts[name] for counts in owned],
            "held": [counts[name] for counts in held],
            "gets": gets[name],
            "gives": gives[name],
            "gets_bytes": gets_bytes[name],
        }
        for name in sorted(names, key=in_natural_order)
    ]


def partition_sizes(statuses: Answers, ring: Ring, n: int) -> list[int]:
    """Estimated bytes of one copy of each partition: the largest figure that a node reports.

    A node's latest writes are in no partition's figure yet, so the rest of its disk usage is
    divided among the partitions it holds.
    """
    held = holders(ring, n)
    sizes = [0] * len(ring.owners)
    for name, status in answered(statuses).items():
        own = status["disk"]["partition_bytes"]
        rest = max(0, status["disk"]["used_bytes"] - sum(own)) // max(1, held[name])
        for partition in range(len(sizes)):
            if name in ring.partition_owners(partition, n):
                sizes[partition] = max(sizes[partition], own[partition] + rest)
    return sizes


def headline(plan: Mapping[str, Any]) -> str:
    """
    >>> headline({"plan": "1.1-n1", "changes": ["join n4"], "copies": 48, "bytes": 12 << 20})
    'plan 1.1-n1: join n4; 48 partition copies move, about 12.0 MiB'
    """
    copies, size = plan["copies"], show.size(plan["bytes"])
    moving = f"{copies} partition copies move, about {size}" if copies else "no data moves"
    return f"plan {plan['plan']}: {', '.join(plan['changes'])}; {moving}"


def view(plan: Mapping[str, Any]) -> Iterator[str | show.Table]:
    yield f"{headline(plan)}\n"
    columns = ("node", "address", "owned", "held", "receives", "sends", "data received")
    yield show.Table(columns, [_row(node) for node in plan["nodes"]])
    yield ""
    yield from (f"warning: {warning}" for warning in plan["warnings"])
    yield f"`dynamo commit {plan['plan']}` carries it out, `dynamo plan --clear` discards it"


def _ring(table: RingState) -> Ring:
    """The ring after the change in progress, if any."""
    return Ring(table.target or table.owners)


def holders(ring: Ring, n: int) -> Counter[str]:
    """Of how many partitions each node has a copy."""
    return Counter(node for p in range(len(ring.owners)) for node in ring.partition_owners(p, n))


def _row(node: Mapping[str, Any]) -> tuple[object, ...]:
    owned, held = (f"{before} -> {after}" for before, after in (node["owned"], node["held"]))
    size = show.size(node["gets_bytes"]) if node["gets"] else ""
    return node["name"], node["address"], owned, held, node["gets"], node["gives"], size


def _quorum_warnings(members: int, config: ClusterConfig) -> Iterator[str]:
    asked = (("gets", "R", config.read_quorum), ("puts", "W", config.write_quorum))
    for requests, name, quorum in asked:
        if quorum > members:
            yield f"{requests} will fail: {name}={quorum} can't be met by {members} members"


def _down_warnings(after: RingState, statuses: Answers) -> Iterator[str]:
    """Nodes that would delay the change, because every member has to confirm each phase."""
    answers = answered(statuses)
    for name in after.live:
        if name not in answers:
            yield f"{name} does not answer; the change will wait for it, or `dynamo remove {name}`"
        elif seers := seen_as_down_by(name, answers):
            yield f"{', '.join(seers)} can't reach {name}; the change will wait for it"
