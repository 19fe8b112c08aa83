"""Builds and formats the report of `dynamo explain`, which compares the replicas of a key."""

import math
import shlex
import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from dynamo.cli.views import show
from dynamo.errors import CorruptData, DynamoError
from dynamo.protocol.messages import GetRingReply
from dynamo.values.compare import Comparison, State, compare
from dynamo.values.contexts import BLIND, MARK, Dot, clock_time
from dynamo.values.versions import EMPTY, Siblings, Version, reconcile

SILENT = "no answer"
DAMAGED = "damaged"
"""States of a replica in addition to those of `dynamo.values.compare`."""


def explain(
    key: str,
    ring: GetRingReply,
    answers: Mapping[str, Siblings | DynamoError],
    hints: Mapping[str, Mapping[str, Siblings] | DynamoError],
) -> dict[str, Any]:
    """Describe `key` and its replicas as a JSON-compatible dict.

    `answers` holds each replica's copy, in preference list order. `hints` maps each node to
    the hints that it stores, by intended owner.
    """
    table = ring.ring
    copies = {node: copy for node, copy in answers.items() if not isinstance(copy, DynamoError)}
    compared = compare(copies)
    replicas = [
        {
            "node": node,
            "address": ring.addresses.get(node),
            **(_failed(copy) if isinstance(copy, DynamoError) else _answered(copy, compared[node])),
        }
        for node, copy in answers.items()
    ]
    return {
        "key": key,
        "partition": table.partition_of(key),
        "partitions": len(ring.owners),
        "epoch": ring.epoch,
        "preference_list": list(answers),
        "fallbacks": sorted(set(ring.owners) - set(answers)),
        "read_quorum": ring.r,
        "agree": all(r["state"] == State.CURRENT and not r["contradicts"] for r in replicas),
        "replicas": replicas,
        "hints": [
            {"node": node, "for": owner, **_held(copy)}
            for node, held in hints.items()
            if not isinstance(held, DynamoError)
            for owner, copy in held.items()
        ],
        "merged": _held(reconcile(copies.values())),
    }


def _answered(copy: Siblings, comparison: Comparison) -> dict[str, Any]:
    return {
        "state": comparison.state.value,
        "reason": _reason(copy, comparison),
        "lacks": [_dot(version.dot) for version in comparison.lacks],
        "replaced": [_dot(version.dot) for version in comparison.replaced],
        "contradicts": [_dot(version.dot) for version in comparison.contradicts],
        **_held(copy),
    }


def _failed(error: DynamoError) -> dict[str, Any]:
    damaged = isinstance(error, CorruptData)
    reason = (
        "its copy is corrupt (checksum mismatch) and is neither read nor written"
        if damaged
        else str(error)
    )
    nothing: dict[str, Any] = {"lacks": [], "replaced": [], "contradicts": [], **_held(EMPTY)}
    return {"state": DAMAGED if damaged else SILENT, "reason": reason, **nothing}


def _held(copy: Siblings) -> dict[str, Any]:
    return {
        "versions": [
            {
                "dot": _dot(version.dot),
                "tombstone": version.value is None,
                "size_bytes": len(version.value or b""),
                "written_at": version.written_at,
                "expires_at": version.expires_at or None,
            }
            for version in copy.versions
        ],
        "context": {name: copy.context[name] for name in sorted(copy.context) if name[0] != MARK},
    }


def _reason(copy: Siblings, comparison: Comparison) -> str:
    """Explain how one replica's copy differs from the merge of all copies."""
    if comparison.contradicts:
        return (
            f"has a different value than another replica for {_named(comparison.contradicts)}: "
            "one of the two is not what was written"
        )
    lacks = f"lacks {_named(comparison.lacks)}" if comparison.lacks else ""
    replaced = _named(comparison.replaced)
    still = f"still has {replaced}, which was replaced" if replaced else ""
    match comparison.state:
        case State.CURRENT if copy == EMPTY:
            return "has no write of the key"
        case State.CURRENT if not comparison.knows_all:
            return "has all current versions, but not the history of every replaced one"
        case State.CURRENT:
            return "has all current versions"
        case State.EMPTY:
            return f"has no write of the key; {lacks}"
        case State.CONCURRENT if lacks:
            lacks += ", written concurrently with its own version"
    return "; ".join(filter(None, (lacks, still)))


def _named(versions: Sequence[Version]) -> str:
    """Return a phrase that identifies versions by their dots, such as "n1:3 and n2:1"."""
    names = (("the delete " if v.value is None else "") + _dot(v.dot) for v in versions)
    return " and ".join(names)


def _dot(dot: Dot) -> str:
    """Format a dot as "actor:counter", or as "blind:time" for a write without a context."""
    if dot.actor.startswith(BLIND):
        return f"blind:{clock_time(dot.counter):.6f}"
    return f"{dot.actor}:{dot.counter}"


# As text -----------------------------------------------------------------------------------------


def view(explained: Mapping[str, Any]) -> Iterator[str | show.Table]:
    """Yield the key's partition and replicas, a table of versions, and an explanation."""
    yield (
        f"{explained['key']!r} is in partition {explained['partition']} of "
        f"{explained['partitions']} (epoch {explained['epoch']}); its replicas are "
        f"{', '.join(explained['preference_list'])}\n"
    )
    rows = [row for replica in explained["replicas"] for row in _rows(replica)]
    yield show.Table(("replica", "state", "has", "size", "written", "dot"), rows)
    yield ""
    yield from lines(explained)


def lines(explained: Mapping[str, Any]) -> Iterator[str]:
    """Yield lines on what the replicas store, why they differ, and how they are repaired."""
    for lines_of in (context_lines, expiry_lines, reason_lines, hint_lines, verdict_lines):
        yield from lines_of(explained)


def _rows(replica: Mapping[str, Any]) -> Iterator[Sequence[object]]:
    """Yield a table row for each version. Only the first row names the replica."""
    names = replica["node"], replica["state"]
    if not replica["versions"]:
        unknown = replica["state"] in (SILENT, DAMAGED)
        yield *names, "unknown" if unknown else "nothing", "", "", ""
    for version in replica["versions"]:
        size = "" if version["tombstone"] else show.size(version["size_bytes"])
        what = "tombstone" if version["tombstone"] else "value"
        yield *names, what, size, show.moment(version["written_at"]), version["dot"]
        names = " ", " "


def context_lines(explained: Mapping[str, Any]) -> Iterator[str]:
    """Yield a line for each distinct context, naming the replicas that store it."""
    holders: dict[str, list[str]] = {}
    for replica in explained["replicas"]:
        if replica["context"]:
            text = ", ".join(_dot(Dot(*known)) for known in replica["context"].items())
            holders.setdefault(text, []).append(replica["node"])
    for text, nodes in holders.items():
        yield f"context of {', '.join(nodes)}: {text}"


def expiry_lines(explained: Mapping[str, Any]) -> Iterator[str]:
    """Yield the remaining lifetime of each expiring version, by this machine's clock."""
    for version in explained["merged"]["versions"]:
        if expires_at := version["expires_at"]:
            left_s = expires_at - time.time()
            left = f"{show.duration(left_s)}, until" if left_s > 0 else "expired at"
            yield f"time to live of {version['dot']}: {left} {show.moment(expires_at)}"


def reason_lines(explained: Mapping[str, Any]) -> Iterator[str]:
    """Yield the reasons why replicas differ. Replicas with the same reason share a line."""
    nodes: dict[tuple[str, str], list[str]] = {}
    for replica in explained["replicas"]:
        if replica["state"] != State.CURRENT or replica["contradicts"]:
            nodes.setdefault((replica["state"], replica["reason"]), []).append(replica["node"])
    for (state, reason), names in nodes.items():
        yield f"{', '.join(names)} ({state}): {reason}"


def hint_lines(explained: Mapping[str, Any]) -> Iterator[str]:
    """Yield a line for each hint stored for the key, or explain why there can be no hints."""
    states = {replica["state"] for replica in explained["replicas"]}
    may_lack = states & {SILENT, State.BEHIND, State.EMPTY}
    if may_lack and not explained["hints"] and not explained["fallbacks"]:
        yield (
            "no hint: every node is a replica of this key, so none is left to hold one; "
            "anti-entropy and read repair deliver missed writes"
        )
    for hint in explained["hints"]:
        node = hint["node"]
        owner = hint["for"]
        dots = (("the delete " if v["tombstone"] else "") + v["dot"] for v in hint["versions"])
        yield f"{node} holds a hint for {owner} with {' and '.join(dots)}"


def verdict_lines(explained: Mapping[str, Any]) -> Iterator[str]:
    """Yield a summary of the merged value, and advice if the replicas differ."""
    states = {replica["state"] for replica in explained["replicas"]}
    outcome = _outcome(explained["merged"])
    if explained["agree"]:
        yield f"all {show.number_of(len(explained['replicas']), 'replica')} agree: {outcome}"
    elif states <= {SILENT, DAMAGED}:
        yield "no replica returned its copy"
    else:
        yield f"merged value: {outcome}"
    if states & {State.BEHIND, State.EMPTY, State.CONCURRENT}:
        get = f", or immediately by `dynamo get {shlex.quote(explained['key'])}`"
        asks_several = explained["read_quorum"] > 1  # with R=1, a get does no read repair
        yield f"will be repaired by anti-entropy{get if asks_several else ''}"
    if SILENT in states:
        yield "`dynamo status` shows which nodes answer; `mapreduce up` starts those that are down"
    if DAMAGED in states:
        yield _repair_outlook(explained["key"], explained["replicas"])


def _repair_outlook(key: str, replicas: Sequence[Mapping[str, Any]]) -> str:
    """Explain how a corrupt copy will be repaired, or what the user has to do."""
    if all(replica["state"] == DAMAGED for replica in replicas):
        return (
            "no intact copy is left to repair it from: restore a node's disk from a backup, or "
            f"drop the value: `dynamo give-up {shlex.quote(key)}`"
        )
    return "the corrupt copy is repaired from the other replicas once enough of them answer"


def _outcome(merged: Mapping[str, Any]) -> str:
    live = [version for version in merged["versions"] if not version["tombstone"]]
    if not merged["context"]:
        return "the key was never written"
    if not live:
        return "the key is deleted"
    live = [version for version in live if (version["expires_at"] or math.inf) > time.time()]
    if not live:
        return "the value has expired"
    sizes = " and ".join(show.size(version["size_bytes"]) for version in live)
    if len(live) == 1:
        return f"one value of {sizes}"
    return f"{len(live)} siblings of {sizes}; a put with their context replaces them"
