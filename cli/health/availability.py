"""Decides whether every partition of the store has a quorum for reads and for writes."""

from collections.abc import Collection, Iterator, Mapping
from typing import Any

from dynamo.cli.health.problem import CHECK_KEY, Problem
from dynamo.cli.views.node_view import Statuses

REMEDY = "fix the problems of the nodes, which `dynamo status` lists"


def without_ring(reason: str) -> Problem:
    """Return the problem that no node returns the ring, without which no client can work."""
    message = f"the store serves no reads or writes ({reason})"
    return Problem("store_unavailable", message, REMEDY, is_outage=True)


def refused(reason: str) -> Problem:
    """Return the problem that all running nodes refuse this client."""
    message = f"no node accepts this client: {reason}"
    problem = Problem.from_error("store_unavailable", message, CHECK_KEY, server="")
    return problem._replace(is_outage=True)


def problems(
    ring: Mapping[str, Any], statuses: Statuses, assumed_up: Collection[str], timeout_s: float
) -> Iterator[Problem]:
    """Yield an outage if reads lack a quorum, and another if writes do.

    Only a partition's owners are counted. Fallback nodes may accept some of the writes that too
    few owners accept, but never a compare-and-set.

    Args:
        ring: The ring, as `dynamo ring --json` prints it.
        statuses: The statuses of the members that have answered.
        assumed_up: The members that have no status, but are counted as healthy.
        timeout_s: The timeout of requests. A disk that takes longer fails them.
    """
    serving = {name: status for name, status in statuses.items() if not status.get("starting")}
    writable = {name for name, status in serving.items() if _is_writable(status, timeout_s)}
    writable.update(assumed_up)
    # A quorum must be within the reach of a single node, which coordinates the request.
    reaches = {
        frozenset([name, *(peer for peer, is_up in status["members"].items() if is_up)])
        for name, status in serving.items()
    }

    def has_quorum(nodes: set[str], needed: int) -> bool:
        return any(len(nodes & reach) >= needed for reach in reaches)

    unreadable = 0
    unwritable = 0
    for partition, owners in enumerate(ring["preference_lists"]):
        readable = {
            name
            for name in owners
            if name in assumed_up or (name in serving and _has_data(serving[name], partition))
        }
        unreadable += not has_quorum(readable, ring["read_quorum"])
        unwritable += not has_quorum(writable.intersection(owners), ring["write_quorum"])
    total = len(ring["preference_lists"])
    for kind, count in ("read", unreadable), ("write", unwritable):
        if count:
            message = (
                f"{kind}s can fail in {count} of {total} partitions, because too few replicas "
                f"serve them for a quorum of {ring[f'{kind}_quorum']}"
            )
            yield Problem(f"no_{kind}_quorum", message, REMEDY, is_outage=True)


def _is_writable(status: Mapping[str, Any], timeout_s: float) -> bool:
    is_full = status["disk"].get("space") == "full"
    return not (is_full or status.get("read_only") or status.get("overdue_s", 0.0) > timeout_s)


def _has_data(status: Mapping[str, Any], partition: int) -> bool:
    return str(partition) not in status["anti_entropy"]["filling"]
