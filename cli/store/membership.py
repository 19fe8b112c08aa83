"""The `dynamo` commands that change the cluster's membership.

`join`, `leave`, `replace` and `remove` only add to a plan, as do edits of cluster.ini (see
`planning`). `plan` shows which data would move, `commit` starts the change, and `transfers`
shows its progress.
"""

import time
from collections.abc import Iterator
from typing import Any

import click

from dynamo.cli.common_options import json_option
from dynamo.cli.options import check_listening, config_file_option, config_option
from dynamo.cli.store.planning import ChangePlan, plan_of
from dynamo.cli.views import plan_view, show, tolerance_view, transfers_view
from dynamo.config import ClusterConfig
from dynamo.errors import RequestError, Unreachable
from dynamo.net import layout
from dynamo.net.client import admin
from dynamo.net.client.admin import ClusterReport
from dynamo.values.cluster import Change, ChangeKind, RingVersion, sites_of

POLL_S = 0.2
"""How often `commit` checks which members know of the change."""


@click.command()
@click.argument("node")
@config_file_option
def join(node: str, config: ClusterConfig) -> None:
    """Plan to add NODE, which is running, to the cluster.

    NODE has to answer, be configured for the same number of partitions, belong to no other cluster,
    and hold no data from an earlier membership. No data moves before `dynamo commit`.

    \b
    Example:
      dynamo serve n4 &
      dynamo join n4
      dynamo plan
      dynamo commit
    """
    _stage(config, Change(ChangeKind.JOIN, node, address=config.node(node).address))


@click.command()
@click.argument("node")
@config_file_option
def leave(node: str, config: ClusterConfig) -> None:
    """Plan for NODE to hand its data to the other members and leave the cluster.

    Keep it running until `dynamo transfers` says that it may be stopped.

    \b
    Example:
      dynamo leave n2
    """
    _stage(config, Change(ChangeKind.LEAVE, node))


@click.command()
@click.argument("node")
@click.argument("by")
@config_file_option
def replace(node: str, by: str, config: ClusterConfig) -> None:
    """Plan to replace the member NODE with the running node BY, which takes its partitions.

    This moves less data than a leave and a join. If NODE is lost, use `dynamo remove` and
    `dynamo join` instead.

    \b
    Example:
      dynamo replace n2 n5
    """
    _stage(config, Change(ChangeKind.REPLACE, node, by, config.node(by).address))


@click.command()
@click.argument("node")
@click.option("--yes", is_flag=True, help="Confirm that NODE will not come back.")
@config_file_option
def remove(node: str, yes: bool, config: ClusterConfig) -> None:
    """Plan to remove NODE, which is permanently lost.

    The new owners of its partitions copy them from the remaining replicas.

    Data that only NODE had is lost. If NODE comes back, the cluster ignores it. You can commit this
    while another change is waiting for NODE.

    \b
    Example:
      dynamo remove n3 --yes
    """
    if not yes:
        raise click.UsageError(
            f"data that only {node} has will be lost; if {node} will not come back: "
            f"dynamo remove {node} --yes"
        )
    _stage(config, Change(ChangeKind.REMOVE, node))


@click.command()
@click.option("--clear", is_flag=True, help="Discard the planned membership changes.")
@json_option
@config_file_option
def plan(clear: bool, as_json: bool, config: ClusterConfig) -> None:
    """Show the planned changes: partitions of each node before and after, and the data to move.

    The plan includes settings of cluster.ini that are not yet in effect: the number of replicas,
    and the host, zone and capacity of each node. It also separates replicas that needlessly share
    a host or a zone.

    "owned" counts the partitions that a node owns, "held" those of which it has a copy. "receives"
    and "sends" count copies of partitions. Sizes are estimates.

    \b
    Examples:
      dynamo plan
      dynamo plan --clear
    """
    survey = _survey(config)
    ring_state = survey.cluster.ring_state
    if clear:
        admin.clear(survey)
        discarded = list(map(str, ring_state.staged))
        line = f"discarded: {', '.join(discarded)}" if discarded else "nothing was planned"
        show.answer(as_json, {"discarded": discarded}, [line])
        return
    if (wanted := plan_of(survey.cluster, config)).changes:
        planned = _planned(wanted, survey, config)
        show.answer(as_json, planned, plan_view.view(planned))
        return
    running = (
        f"; {ring_state.change} is in progress, see `dynamo transfers`" if ring_state.change else ""
    )
    nothing = f"nothing is planned; see `dynamo join --help`{running}"
    ring = ring_state.reading
    sites = sites_of(survey.cluster, ring_state.reading.members)
    r, w = (ring.quorum(configured) for configured in layout.quorums(config))
    usable = plan_view.usable_space(ring, sites)
    tolerance = tolerance_view.sentence(ring, r, w, sites, config)
    value: dict[str, Any] = {"plan": None, "changes": [], "usable": usable, "tolerance": tolerance}
    show.answer(as_json, value, [nothing, plan_view.usable_line(usable), tolerance])


@click.command()
@click.argument("plan", required=False)
@click.option(
    "--timeout",
    "timeout_s",
    type=click.FloatRange(min=0),
    default=10.0,
    show_default=True,
    help="Seconds to wait until all members know of the change.",
)
@config_file_option
def commit(plan: str | None, timeout_s: float, config: ClusterConfig) -> None:
    """Start the planned changes. PLAN is a plan's name, as printed by `dynamo plan`.

    If you give PLAN, the command fails unless that is still the current plan. The command returns
    when all members know of the change. `dynamo transfers` shows its progress. The cluster serves
    reads and writes during the change.

    \b
    Examples:
      dynamo commit
      dynamo commit 1.2-n1
    """
    survey = _survey(config)
    ring_state = survey.cluster.ring_state
    wanted = plan_of(survey.cluster, config)
    if not wanted.changes:
        raise RequestError("nothing is planned; see `dynamo join --help` and `dynamo transfers`")
    if plan and plan != wanted.name:
        raise RequestError(f"plan {plan} was replaced by {wanted.name}; see `dynamo plan`")
    _check_still_lost(survey)
    planned = _planned(wanted, survey, config)
    # A user who commits a join or a leave may have an outdated cluster.ini, so lowering the
    # number of replicas along with it must be confirmed by naming the plan.
    _check_commit(planned, is_confirmed=bool(plan) or not ring_state.staged)
    click.echo("\n".join([plan_view.headline(planned), *plan_view.replicas_lines(planned)]))
    committed = admin.commit(survey, ring_state.ring_version, layout=wanted.layout)
    unaware = _wait_until_seen(config, committed.ring_state.ring_version, timeout_s)
    for name, reason in unaware.items():
        click.echo(
            f"warning: {name} does not know of the change yet, so the change is waiting for it: "
            f"{reason}"
        )
    if not unaware:
        click.echo("committed, all members know of it; `dynamo transfers` shows its progress")


@click.command()
@click.option("--watch", is_flag=True, help="Refresh every second until the change is done.")
@json_option
@config_option
def transfers(watch: bool, as_json: bool, config: ClusterConfig) -> None:
    """Show the membership change in progress: the progress of each node, and what it waits for.

    "seen": whether the node knows of the current phase; the next one begins when all do. "to
    bootstrap": partitions that the node still has to copy. "to hand off": partitions and hints that
    it still has to give to their owners. With --watch --json, prints a line of JSON each second.

    \b
    Examples:
      dynamo transfers
      dynamo transfers --watch
    """
    reports = _progress_reports(config)
    if watch:
        value = dict if as_json else None
        show.watch(lambda: next(reports), transfers_view.view, value, lambda report: report["done"])
        return
    report = next(reports)
    if not report["done"]:
        time.sleep(show.EVERY_S)  # transfer rates need two samples
        report = next(reports)
    show.answer(as_json, report, transfers_view.view(report))


# Planning ----------------------------------------------------------------------------------------


def _survey(config: ClusterConfig, without: str = "") -> ClusterReport:
    check_listening(config)
    return admin.survey(config.node_addresses, without=[without], cluster_name=config.required_name)


def _stage(config: ClusterConfig, change: Change) -> None:
    survey = _survey(config, without=change.joins)
    if change.joins:
        _check_joins(survey, change.joins, config)
    if change.kind is ChangeKind.REMOVE and change.node in survey.by_node:
        raise RequestError(
            f"{change.node} answers, so it is not lost; use `dynamo leave {change.node}`, which "
            "loses no data"
        )
    admin.stage(survey, change)
    click.echo(f"planned: {change}; `dynamo plan` shows its effect, `dynamo commit` starts it")


def _check_joins(survey: ClusterReport, name: str, config: ClusterConfig) -> None:
    """Raise if the node `name` can't join, because the change would never complete.

    The node must answer, have the cluster's number of partitions, belong to no other cluster,
    and hold no old data.
    """
    if name not in survey.by_node:
        raise Unreachable(
            f"{name} does not answer: {survey.unreachable[name]}; start it (`dynamo serve {name}`, "
            "`mapreduce up`), then join it"
        )
    own = survey.by_node[name].ring_state
    ring_state = survey.cluster.ring_state
    as_new_node = (
        f"stop it, move its data folder {config.node(name).data} away, start it again and join it "
        "as a new node"
    )
    if len(own.owners) != len(ring_state.owners):
        raise RequestError(
            f"{name} is configured for {len(own.owners)} partitions, and the cluster has "
            f"{len(ring_state.owners)}, which can't be changed: write partitions = "
            f"{len(ring_state.owners)} in its cluster.ini; {as_new_node}"
        )
    if own.ring_version.epoch > 0 and own.cluster_id != ring_state.cluster_id:
        raise RequestError(
            f"{name} belongs to another cluster, of {', '.join(own.members)}; remove it there "
            f"(`dynamo leave {name}`), then {as_new_node}"
        )
    if _has_old_copies(survey, name):
        raise RequestError(
            f"{name} was removed from this cluster and still has its old data, which would bring "
            f"back keys that were deleted since; {as_new_node}"
        )


def _has_old_copies(survey: ClusterReport, name: str) -> bool:
    status = admin.statuses({name: survey.addresses[name]})[name]
    return isinstance(status, dict) and bool(status["transfer"]["has_old_copies"])


def _check_still_lost(survey: ClusterReport) -> None:
    """Raise if a node has come back since its removal was planned."""
    for change in survey.cluster.ring_state.staged:
        if change.kind is ChangeKind.REMOVE and change.node in survey.by_node:
            raise RequestError(
                f"{change.node} answers again, and removing it could lose data. Discard the plan "
                f"with `dynamo plan --clear`, or stop {change.node} to remove it anyway"
            )


def _check_commit(planned: dict[str, Any], is_confirmed: bool) -> None:
    if planned["refusal"]:
        raise RequestError(planned["refusal"])
    before, after = planned["replicas"]
    if after < before and not is_confirmed:
        raise RequestError(
            f"cluster.ini also lowers replicas from {before} to {after}; if you want that, see "
            f"`dynamo plan`, and run `dynamo commit {planned['plan']}`"
        )


def _planned(wanted: ChangePlan, survey: ClusterReport, config: ClusterConfig) -> dict[str, Any]:
    names = survey.addresses.keys() & {*survey.cluster.members, *survey.by_node}
    statuses = admin.statuses({name: survey.addresses[name] for name in names})
    try:
        return plan_view.describe(wanted, survey.cluster, statuses, config)
    except ValueError as error:
        raise RequestError(str(error)) from error


def _wait_until_seen(config: ClusterConfig, rank: RingVersion, timeout_s: float) -> dict[str, str]:
    """Wait until all live members know a ring version; return those that don't, and why."""
    deadline = time.monotonic() + timeout_s
    while True:
        survey = _survey(config)
        versions = {
            name: cluster.ring_state.ring_version for name, cluster in survey.by_node.items()
        }
        ring_state = survey.cluster.ring_state
        unaware = [
            name for name in ring_state.live if name not in versions or versions[name] < rank
        ]
        if not unaware or time.monotonic() > deadline:
            return {name: survey.unreachable.get(name, "not yet") for name in unaware}
        time.sleep(POLL_S)


# Following ---------------------------------------------------------------------------------------


def _progress_reports(config: ClusterConfig) -> Iterator[dict[str, Any]]:
    """Yield progress reports of the membership change forever. All but the first have rates."""
    before: dict[str, Any] | None = None
    looked_at = 0.0
    while True:
        survey = _survey(config)
        now = time.monotonic()
        report = transfers_view.describe(survey, admin.statuses(survey.addresses))
        if before:
            report = transfers_view.with_rates(report, before, now - looked_at)
        yield report
        before = report
        looked_at = now
