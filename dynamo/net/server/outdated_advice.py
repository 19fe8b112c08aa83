"""Tells an operator what to do about a node that has refused its outdated disk.

The remedy depends on the other owners of the node's partitions. Emptying the node is safe only if
each partition has an intact owner. Accepting the old records can undo deletes, so it comes last.
"""

import shlex
import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from dynamo import sizes
from dynamo.config import ClusterConfig
from dynamo.disk import outdated
from dynamo.net.client import admin, inspect
from dynamo.protocol.messages import GetRingReply
from dynamo.values.wording import listed


def ask_for_message(config: ClusterConfig, name: str) -> str:
    """Ask the other nodes for their state, and return the `message` about the node `name`."""
    answers = admin.statuses(config.node_addresses)
    answering = [node.address for node in config.nodes if isinstance(answers[node.name], dict)]
    rings = [ring for ring in inspect.rings(answering).values() if isinstance(ring, GetRingReply)]
    newest = max(rings, key=lambda ring: ring.epoch, default=None)
    return message(config, name, answers, newest.ring.preference_lists if newest else ())


def message(
    config: ClusterConfig,
    name: str,
    answers: Mapping[str, Any],
    preference_lists: Sequence[Sequence[str]],
) -> str:
    """Return why the node `name` does not serve, and what to do, as "CAUSE; REMEDY".

    `answers` contains each node's status or error message. `preference_lists` is empty if no node
    has answered. A node that has refused on another host can't be told from a silent node.
    """
    folder = config.node(name).data
    all_partitions = enumerate(preference_lists or [list(config.node_addresses)])
    partitions = {number: owners for number, owners in all_partitions if name in owners}
    others = {owner for owners in partitions.values() for owner in owners} - {name}
    statuses = {node: answers[node] for node in others if _knows_its_state(answers.get(node))}
    absent = others - statuses.keys()
    refusing = {node.name for node in config.nodes if outdated.has_refused(node.name, node.data)}
    silent = listed(sorted(absent - refusing))
    sizes_of_intact_replicas = [
        [
            status["disk"]["partition_bytes"][number]
            for node, status in statuses.items()
            if node in owners and _is_intact(status, number)
        ]
        for number, owners in partitions.items()
    ]
    if all(sizes_of_intact_replicas):
        needed_bytes = sum(map(max, sizes_of_intact_replicas)) + (config.reserve_mb << 20)
        remedy = _advice_to_empty(folder, needed_bytes)
        if silent:
            remedy = f"first try to start {silent}. Then {remedy}"
        if absent:
            remedy += (
                f". The rebuild waits for {listed(sorted(absent))}. If other nodes refuse too, "
                "follow their advice without waiting, and then run `dynamo give-up --partitions`"
            )
    elif silent:
        remedy = (
            f"first try to start {silent}, because no running node has an intact replica of some "
            f"partitions. Then start {name} again for the next step. If all those nodes refuse "
            "too, accept the old records as the manual describes"
        )
    else:
        remedy = (
            "no other node has an intact replica of some partitions. Mount any disks that are "
            "missing. If there are none, accept the old records with "
            f"`touch {shlex.quote(str(folder))}/{outdated.ACCEPTED.name}`, and start the node"
        )
    return (
        f"node {name} does not serve: {folder} has lost its log or is an old copy of the disk, so "
        f"it could bring deleted values back; {remedy} (docs/operating/disks.md#an-outdated-disk)"
    )


def _advice_to_empty(folder: Path, needed_bytes: int) -> str:
    path = shlex.quote(str(folder))
    return (
        f'move the files aside and keep them, with `mv {path}/* "$(mktemp -d {path}/'
        '.outdated-XXXX)"`, and start the node. It copies its data from the other nodes, which '
        f"needs at least {sizes.shown(needed_bytes)} beside the old files, and "
        f"{sizes.shown(shutil.disk_usage(folder).free)} are free. If that is too little, move the "
        "old files to another disk instead. Delete them when the node is no longer bootstrapping "
        "and `dynamo check` passes"
    )


def _knows_its_state(answer: Any) -> bool:
    """Return whether a node has answered, and is not about to refuse its own disk."""
    return isinstance(answer, dict) and not (answer["starting"] and answer["ring"]["epoch"])


def _is_intact(status: Mapping[str, Any], partition: int) -> bool:
    repair = status["anti_entropy"]
    is_lacking = partition in repair.get("lacking", map(int, repair["filling"]))
    return not (is_lacking or status["starting"])
