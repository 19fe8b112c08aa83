"""The Prometheus metrics of a store node.

The values are the same as in `dynamo status`, except that durations cover the time since the
node's start instead of the last minute.
"""

from collections.abc import Mapping
from functools import partial
from typing import Any, get_args

from dynamo.disk.contract import Space
from dynamo.net.server.exporter import Metric
from dynamo.net.server.loop import NodeLoop
from dynamo.net.server.metrics import REQUESTS

Status = Mapping[str, Any]


def figures(loop: NodeLoop) -> Status:
    return {**loop.status(), "since_start": loop.metrics.since_start()}


_gauge = partial(Metric, "gauge")

METRICS = (
    _gauge(
        "dynamo_node_info",
        "The name of the node, its version and its storage engine; always 1.",
        lambda s: {(s["name"], s["process"]["version"], s["disk"]["engine"]): 1},
        "node version engine",
    ),
    # Requests
    Metric(
        "histogram",
        "dynamo_request_duration_seconds",
        "Time from the arrival of a client's request until its reply is ready. Each key counts.",
        lambda s: {kind: s["since_start"][kind] for kind in REQUESTS},
        "operation",
    ),
    Metric(
        "counter",
        "dynamo_refusals_total",
        "Requests of clients and nodes that got an error reply.",
        lambda s: s["refused"],
        "reason",
    ),
    _gauge(
        "dynamo_requests_in_flight",
        "Requests that this node coordinates.",
        lambda s: s["requests_in_flight"],
    ),
    _gauge(
        "dynamo_inbox_requests",
        "Requests that wait for the next step of the node.",
        lambda s: s["queues"]["inbox_requests"],
    ),
    _gauge(
        "dynamo_inbox_bytes",
        "Size of these requests.",
        lambda s: s["queues"]["inbox_bytes"],
    ),
    _gauge(
        "dynamo_member_queue_requests",
        "Requests that wait to be sent to another node.",
        lambda s: s["queues"]["to_members"],
        "member",
    ),
    # Admission control
    _gauge(
        "dynamo_application_p99_seconds",
        "The latency of the application that bulk work yields to; 0 if there is none.",
        lambda s: s["bulk_work"]["application_p99_ms"] / 1000,
    ),
    _gauge(
        "dynamo_bulk_yielding",
        "1 while an application's latency is near its target, so that this node throttles all "
        "bulk work.",
        lambda s: s["bulk_work"]["yields"],
    ),
    _gauge(
        "dynamo_bulk_requests_waiting",
        "Bulk requests of clients that wait for their turn.",
        lambda s: s["bulk_work"]["waiting"],
    ),
    Metric(
        "counter",
        "dynamo_bulk_rest_seconds_total",
        "Total time that bulk requests, repairs and sweeps have paused in favour of applications.",
        lambda s: s["bulk_work"]["rested_s"],
    ),
    # The disk
    Metric(
        "histogram",
        "dynamo_commit_duration_seconds",
        "Time of a commit to the disk, with its fsync.",
        lambda s: s["since_start"]["commit"],
    ),
    _gauge(
        "dynamo_commit_overdue_seconds",
        "While the disk is slow or hangs, the time of the overdue commit; otherwise 0.",
        lambda s: s["overdue_s"],
    ),
    _gauge(
        "dynamo_read_only",
        "1 if the node rejects writes, because its disk is full or fails.",
        lambda s: bool(s["read_only"]),
    ),
    _gauge(
        "dynamo_disk_used_bytes",
        "Size of the node's data.",
        lambda s: s["disk"]["used_bytes"],
    ),
    _gauge(
        "dynamo_disk_free_bytes",
        "Free space on the disk of the node's data.",
        lambda s: s["disk"]["free_bytes"],
    ),
    _gauge(
        "dynamo_disk_space",
        "1 for the state of that disk: ok, low, or full, when the node accepts only deletes.",
        lambda s: {state: s["disk"]["space"] == state for state in get_args(Space)},
        "state",
    ),
    # The cluster, as this node sees it
    _gauge(
        "dynamo_member_up",
        "1 if this node considers the member up.",
        lambda s: s["members"],
        "member",
    ),
    _gauge(
        "dynamo_partitions_owned",
        "Partitions of which this node is the first owner.",
        lambda s: s["ring"]["owned"],
    ),
    _gauge(
        "dynamo_partitions_bootstrapping",
        "Partitions that this node still copies from others, and does not serve to readers.",
        lambda s: len(s["anti_entropy"]["filling"]),
    ),
    _gauge(
        "dynamo_partitions_unknown",
        "Partitions that this node can't copy, because too many owners lack their data.",
        lambda s: len(s["anti_entropy"]["unknown"]),
    ),
    _gauge(
        "dynamo_partitions_handing_off",
        "Partitions that this node no longer owns, and still hands over.",
        lambda s: s["transfer"]["stray_partitions"],
    ),
    # Repairs
    _gauge(
        "dynamo_hints",
        "Writes that this node stores for an owner that is down.",
        lambda s: {owner: hints["copies"] for owner, hints in s["hints"].items()},
        "owner",
    ),
    _gauge(
        "dynamo_hint_age_seconds",
        "Age of the oldest of these writes.",
        lambda s: {owner: hints["age_s"] for owner, hints in s["hints"].items()},
        "owner",
    ),
    _gauge(
        "dynamo_anti_entropy_age_seconds",
        "Time since this node last finished comparing its data with the member's; if it has not "
        "yet, since its start or their first shared partition.",
        lambda s: {name: peer["uncompared_s"] for name, peer in s["anti_entropy"]["peers"].items()},
        "member",
    ),
    Metric(
        "counter",
        "dynamo_anti_entropy_repairs_total",
        "Stale or missing copies that these comparisons have repaired, on both nodes.",
        lambda s: s["anti_entropy"]["repaired"],
    ),
    Metric(
        "counter",
        "dynamo_corrupt_copies_total",
        "Copies found that fail their checksum.",
        lambda s: s["damaged"]["found"],
    ),
    _gauge(
        "dynamo_corrupt_copies_waiting",
        "Corrupt copies that are not repaired yet.",
        lambda s: s["damaged"]["waiting"],
    ),
    _gauge(
        "dynamo_tombstones_waiting",
        "Deleted and expired values that can't be removed yet.",
        lambda s: s["dead"]["waiting"],
    ),
)
