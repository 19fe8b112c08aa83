"""Administration of a cluster: surveys its nodes, and plans and commits membership changes.

Any member accepts a change; this module uses one with the latest ring state. For commands and
tests.

A plan is named after the version of its ring state, so only the plan that the operator saw can be
committed.
"""

import time
from collections import Counter
from collections.abc import Collection, Mapping
from typing import Any, NamedTuple

from dynamo.errors import DynamoError, RequestError, Unreachable
from dynamo.net.client.inspect import REQUEST_ID, TIMEOUT_S, ask_each, expected, in_hub
from dynamo.net.identity import Identity, Incompatible
from dynamo.net.transport.probe import StatusByAddress, statuses_of
from dynamo.protocol.messages import (
    ClearPlan,
    ClusterReply,
    CommitPlan,
    DropCorrupt,
    DropCorruptReply,
    ErrorReason,
    ErrorReply,
    GetCluster,
    GiveUpPartitions,
    GiveUpPartitionsReply,
    Request,
    StageChange,
)
from dynamo.values.cluster import Change, ClusterState, Layout, RingVersion, merge

GIVE_UP_S = 5.0
"""How long `give_up` retries. A node needs about this long for an attempt to repair the copy."""
RETRY_S = 0.2
"""The interval between two attempts of `give_up`."""


class ClusterReport(NamedTuple):
    """The cluster state as its nodes know it."""

    cluster: ClusterState
    """The merged states of all nodes that answered."""
    by_node: Mapping[str, ClusterState]
    """The state that each node returned, by name."""
    unreachable: Mapping[str, str]
    """For each node that returned no usable state, the reason."""
    addresses: Mapping[str, str]
    """The address of each node that was asked, by name."""


def survey(
    addresses: Mapping[str, str],
    timeout_s: float = TIMEOUT_S,
    without: Collection[str] = (),
    cluster_name: str = "",
) -> ClusterReport:
    """Fetch the cluster state from `addresses` (name -> "host:port") and all members they know.

    Nodes in `without` may belong to another cluster: their states are not merged into `cluster`,
    and members that only they know are not asked. Raises `Unreachable` if no other node answers.
    With `cluster_name`, only nodes of a cluster with this name answer.
    """
    asked: dict[str, str] = {}
    answers: dict[str, ClusterState | DynamoError] = {}
    to_ask = dict(addresses)
    while to_ask:
        asked |= to_ask
        answers |= _clusters(to_ask, timeout_s, Identity(cluster_name))
        answers |= _foreign_node_errors({by: answers[by] for by in answers if by not in without})
        to_ask = {
            name: member.address
            for by, cluster in answers.items()
            if isinstance(cluster, ClusterState) and by not in without
            for name, member in cluster.members.items()
            if name not in asked
        }
    by_node = {
        name: cluster for name, cluster in answers.items() if isinstance(cluster, ClusterState)
    }
    unreachable = {name: str(error) for name, error in answers.items() if name not in by_node}
    states = [cluster for name, cluster in by_node.items() if name not in without]
    if not states:
        reasons = "; ".join(f"{name}: {reason}" for name, reason in unreachable.items())
        raise Unreachable(f"no node of the cluster answers ({reasons}); see `dynamo status`")
    cluster = states[0]
    for other in states[1:]:
        cluster = merge(cluster, other)
    return ClusterReport(cluster, by_node, unreachable, asked)


def stage(report: ClusterReport, change: Change, timeout_s: float = TIMEOUT_S) -> ClusterState:
    """Add a change to the plan; raises `RequestError` if it is not possible."""
    return _request(report, StageChange(REQUEST_ID, change), [change.node], timeout_s)


def clear(report: ClusterReport, timeout_s: float = TIMEOUT_S) -> ClusterState:
    """Drop all planned changes."""
    return _request(report, ClearPlan(REQUEST_ID), [], timeout_s)


def commit(
    report: ClusterReport,
    rank: RingVersion,
    timeout_s: float = TIMEOUT_S,
    layout: Layout | None = None,
) -> ClusterState:
    """Start the planned membership changes, and the change to `layout` if one is given.

    Raises `RequestError` if the ring's version is no longer `rank`.
    """
    leaving = [change.node for change in report.cluster.ring_state.staged]
    return _request(report, CommitPlan(REQUEST_ID, rank, layout), leaving, timeout_s)


def give_up(key: str, owners: Mapping[str, str], timeout_s: float = GIVE_UP_S) -> str:
    """Make one of `owners` (name -> "host:port") drop its corrupt copy of `key`; return its name.

    A node first tries to repair the copy from the other replicas, so this retries for `timeout_s`.
    Raises `RequestError` with the reasons if no owner drops its copy.
    """
    deadline = time.monotonic() + timeout_s
    while True:
        answers = ask_each(owners, DropCorrupt(REQUEST_ID, key))
        for node, answer in answers.items():
            if isinstance(answer, DropCorruptReply):
                return node
        if time.monotonic() > deadline:
            reasons = [
                answer.detail if isinstance(answer, ErrorReply) else f"{node}: {answer}"
                for node, answer in answers.items()
            ]
            raise RequestError(f"no owner dropped its copy of {key!r}: {'; '.join(reasons)}")
        time.sleep(RETRY_S)


def give_up_partitions(partitions: Collection[int], nodes: Mapping[str, str]) -> None:
    """Accept data loss in unknown partitions, so that their remaining copies are served.

    Raises `DynamoError` unless all `nodes` (name -> "host:port") confirm.
    """
    answers = ask_each(nodes, GiveUpPartitions(REQUEST_ID, tuple(partitions)))
    for node, answer in answers.items():
        result = expected(GiveUpPartitionsReply, answer, "give-up", node)
        if isinstance(result, DynamoError):
            raise result


def statuses(addresses: Mapping[str, str]) -> dict[str, dict[str, Any] | str]:
    """Return each node's status by name, or a string with the reason if it does not answer."""
    by_address: StatusByAddress = in_hub(
        lambda context: statuses_of(list(addresses.values()), TIMEOUT_S, context)
    )
    return {name: by_address[address] for name, address in addresses.items()}


def _foreign_node_errors(
    answers: Mapping[str, ClusterState | DynamoError],
) -> dict[str, DynamoError]:
    """Return an error for each node whose cluster id differs from the most common one."""
    ids = {
        name: cluster.ring_state.cluster_id
        for name, cluster in answers.items()
        if isinstance(cluster, ClusterState) and cluster.ring_state.ring_version.epoch > 0
    }
    return {
        name: Incompatible(f"the server at its address belongs to another cluster (id {id})")
        for ours, _ in Counter(ids.values()).most_common(1)
        for name, id in ids.items()
        if id != ours
    }


def _clusters(
    addresses: Mapping[str, str], timeout_s: float, cluster: Identity
) -> dict[str, ClusterState | DynamoError]:
    answers = ask_each(addresses, GetCluster(REQUEST_ID), timeout_s, cluster)
    replies = {
        name: expected(ClusterReply, answer, "GetCluster", name) for name, answer in answers.items()
    }
    return {
        name: reply if isinstance(reply, DynamoError) else reply.cluster
        for name, reply in replies.items()
    }


def _request(
    report: ClusterReport, request: Request, last: Collection[str], timeout_s: float
) -> ClusterState:
    """Send `request` to one member with the latest ring state; members in `last` only if needed."""
    ring = report.cluster.ring_state
    current = [
        name
        for name in sorted(report.by_node, key=lambda name: name in last)
        if name in ring.live and report.by_node[name].ring_state.ring_version == ring.ring_version
    ]
    if not current:
        raise Unreachable("no member of the cluster answers; see `dynamo status`")
    node = current[0]
    reply = ask_each({node: report.addresses[node]}, request, timeout_s)[node]
    if isinstance(reply, ErrorReply) and reply.reason is ErrorReason.REQUEST:
        raise RequestError(reply.detail)
    result = expected(ClusterReply, reply, type(request).__name__, node)
    if isinstance(result, DynamoError):
        raise result
    return result.cluster
