"""The commands `dynamo ring` and `dynamo explain`: owners and replicas."""

from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import click

from dynamo.cli.common_options import json_option
from dynamo.cli.options import check_listening, config_option
from dynamo.cli.store.dashed_values import DashedValues
from dynamo.cli.views import explanation, show, tolerance_view
from dynamo.cli.views.node_view import in_natural_order
from dynamo.cli.views.plan_view import holders
from dynamo.cli.views.ring_picture import draw
from dynamo.config import ClusterConfig
from dynamo.errors import DynamoError, Unreachable
from dynamo.net.client import admin, inspect
from dynamo.protocol.messages import GetRingReply
from dynamo.store import check_key
from dynamo.values.versions import Siblings

LINE_CHARACTERS = 80
"""The list of owners is wrapped to lines of about this length."""
MEMBER_CELLS: show.Cells = {
    "member": lambda member: member["name"],
    "owned": lambda member: member["owned"],
    "share": lambda member: f"{member['share_percent']:.1f} %",
    "held": lambda member: member["held"],
    "address": lambda member: member["address"],
}


@click.command()
@click.option(
    "--svg", type=click.Path(path_type=Path, dir_okay=False), help="Draw the ring into an SVG file."
)
@json_option
@config_option
def ring(svg: Path | None, as_json: bool, config: ClusterConfig) -> None:
    """Show the ring: the partitions of the hash space and the members that own them.

    A key is stored on the owner of its partition and the next distinct members around the ring, N
    in total. "owned" counts a member's partitions, "held" all partitions of which it has a copy.

    \b
    Examples:
      dynamo ring
      dynamo ring --svg ring.svg
    """
    report = look(config)
    if svg:
        svg.write_text(draw(report), encoding="utf-8")
        click.echo(f"drew the ring into {svg}", err=True)
    show.answer(as_json, report, () if svg else _view(report))
    _warn_of_views(report["epoch"], report["views"])


@click.command(cls=DashedValues)
@click.argument("key")
@json_option
@config_option
def explain(key: str, as_json: bool, config: ClusterConfig) -> None:
    """Show the partition and the replicas of KEY, what each replica has, and why they differ.

    The command reads each replica separately and repairs nothing. It also lists the hints that
    other nodes hold for KEY. A replica is behind if it was down, unreachable or slow during a
    write, or if the write asked for fewer replicas. Copies are concurrent if their writers did not
    know of each other. A dot such as n1-2f-1:3 identifies one write by its actor (the coordinating
    node) and a counter. A copy's context lists the highest counter that the copy has seen from each
    actor. If KEY begins with /, its value is a file's manifest.

    \b
    Examples:
      dynamo explain colour
      dynamo explain /books/emma.txt --json
    """
    explained, views = explain_key(config, key)
    show.answer(as_json, explained, explanation.view(explained))
    _warn_of_views(explained["epoch"], [view for view in views if not view["error"]])


def explain_key(config: ClusterConfig, key: str) -> tuple[dict[str, Any], list[dict[str, Any]]]:
    """Return a report on a key's replicas, and the ring epoch or error of each node."""
    check_key(key)
    reply, views = newest_ring(config)
    copies = copies_of(key, reply)
    silent = {node for node, copy in copies.items() if isinstance(copy, Unreachable)}
    others = {node: at for node, at in reply.addresses.items() if node not in silent}
    return explanation.explain(key, reply, copies, inspect.hints(key, others)), views


def copies_of(key: str, ring: GetRingReply) -> dict[str, Siblings | DynamoError]:
    """Return each replica's copy of a key, or its error, in preference list order."""
    owners = ring.ring.preference_list(key, ring.n)
    # A removed node has no address, but remains an owner until its partitions have been copied.
    copies = inspect.copies(key, {n: ring.addresses[n] for n in owners if n in ring.addresses})
    removed = Unreachable("it was removed from the cluster")
    return {node: copies.get(node, removed) for node in owners}


def look(config: ClusterConfig) -> dict[str, Any]:
    """Query the nodes and return the report that `dynamo ring --json` prints."""
    newest, views = newest_ring(config)
    change = describe_change(config)
    tolerance = tolerance_view.describe(newest, config, is_changing=bool(change["change"]))
    return {**describe(newest), **change, **tolerance, "views": views}


def describe(reply: GetRingReply) -> dict[str, Any]:
    """Return the ring and each member's share of it as a JSON-compatible dict."""
    owned = Counter(reply.owners)
    held = holders(reply.ring)
    members = sorted({*reply.addresses, *reply.owners}, key=in_natural_order)
    return {
        "epoch": reply.epoch,
        "partitions": len(reply.owners),
        "replicas": reply.n,
        "read_quorum": reply.r,
        "write_quorum": reply.w,
        "members": [
            {
                "name": member,
                "address": reply.addresses.get(member),
                "owned": owned[member],
                "share_percent": round(100 * owned[member] / len(reply.owners), 2),
                "held": held[member],
            }
            for member in members
        ],
        "balance": {
            "least": min(owned[member] for member in members),
            "most": max(owned[member] for member in members),
            "even": round(len(reply.owners) / len(members), 2),
        },
        "owners": list(reply.owners),
        "preference_lists": [list(nodes) for nodes in reply.ring.preference_lists],
    }


def describe_change(config: ClusterConfig) -> dict[str, Any]:
    """Describe the current and planned membership changes, and the nodes that are not members."""
    survey = admin.survey(config.node_addresses, cluster_name=config.required_name)
    state = survey.cluster.ring_state
    return {
        "phase": str(state.phase),
        "change": state.change,
        "target": list(state.target),
        "is_weighted": state.final.domains.matter or len({s.capacity for s in state.sites}) > 1,
        "planned": [str(change) for change in state.staged],
        "no_members": [name for name in config.node_addresses if name not in state.members],
    }


def change_lines(report: dict[str, Any]) -> Iterator[str]:
    """Yield lines about membership changes, and about nodes that are not members.

    >>> ring = {"phase": "filling", "change": "join n4", "planned": [], "no_members": ["n5"]}
    >>> print("\\n".join(change_lines(ring)))
    membership change in progress (join n4); see `dynamo transfers`
    n5 of cluster.ini is not a member; `dynamo join n5` adds it
    """
    if report["change"]:
        yield f"membership change in progress ({report['change']}); see `dynamo transfers`"
    if report["planned"]:
        yield f"planned: {', '.join(report['planned'])}; see `dynamo plan`"
    for name in report["no_members"]:
        yield f"{name} of cluster.ini is not a member; `dynamo join {name}` adds it"


def owner_lines(owners: Sequence[str]) -> Iterator[str]:
    """Yield the partitions' owners in lines, each prefixed with its first partition's number.

    >>> print("\\n".join(owner_lines(["n1", "n2", "n10", "n1"])))
       0  n1  n2  n10 n1
    """
    width = max(map(len, owners)) + 1
    per_line = max(1, (LINE_CHARACTERS - 6) // width)
    # Round down to a power of two, so that each line is an even fraction of the ring.
    per_line = 1 << per_line.bit_length() - 1
    for start in range(0, len(owners), per_line):
        names = "".join(owner.ljust(width) for owner in owners[start : start + per_line])
        yield f"{start:4}  {names}".rstrip()


def balance_line(report: dict[str, Any]) -> str:
    least, most, even = (report["balance"][name] for name in ("least", "most", "even"))
    owned = f"{least}" if least == most else f"{least} to {most}"
    if report.get("is_weighted") and most - least > 1:
        return f"shares follow capacities, hosts and zones: each member owns {owned} partitions"
    verdict = "balanced" if most - least <= 1 else "out of balance"
    return f"{verdict}: each member owns {owned} partitions, {even:g} would be even"


def _view(report: dict[str, Any]) -> Iterator[str | show.Table]:
    yield (
        f"{report['partitions']} partitions, epoch {report['epoch']}, N={report['replicas']} "
        f"R={report['read_quorum']} W={report['write_quorum']}\n"
    )
    yield show.table(MEMBER_CELLS, report["members"])
    yield f"\n{balance_line(report)}"
    yield from change_lines(report)
    yield "\nowners by partition:"
    yield from owner_lines(report["owners"])
    if report["target"] and report["target"] != report["owners"]:
        yield "\nowners after the change:"
        yield from owner_lines(report["target"])


def newest_ring(config: ClusterConfig) -> tuple[GetRingReply, list[dict[str, Any]]]:
    """Return the ring with the highest epoch, and each configured node's epoch or error."""
    check_listening(config)
    replies = inspect.rings(list(config.node_addresses.values()), cluster=config.required_name)
    views = []
    for name, address in config.node_addresses.items():
        reply = replies[address]
        error = str(reply) if isinstance(reply, DynamoError) else None
        views.append({"node": name, "epoch": getattr(reply, "epoch", None), "error": error})
    rings = [reply for reply in replies.values() if not isinstance(reply, DynamoError)]
    if not rings:
        reasons = "; ".join(f"{view['node']}: {view['error']}" for view in views)
        raise Unreachable(f"no node returned the ring ({reasons}); see `dynamo status`")
    return max(rings, key=lambda ring: ring.epoch), views


def _warn_of_views(epoch: int, views: Sequence[dict[str, Any]]) -> None:
    for view in views:
        if view["error"]:
            click.echo(f"warning: {view['node']} does not answer: {view['error']}", err=True)
        elif view["epoch"] != epoch:
            click.echo(f"warning: {view['node']} is still at epoch {view['epoch']}", err=True)
