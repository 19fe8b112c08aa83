"""The command `mapreduce scoreboard`: the state of each worker and node, once or live."""

from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from typing import Any

import click

from dynamo.cli.common_options import json_option
from dynamo.cli.errors import CommandError
from dynamo.cli.options import config_option, open_master, open_store
from dynamo.cli.views import node_view, servers_view, show
from dynamo.config import ClusterConfig
from dynamo.errors import DynamoError, Unreachable


@click.command()
@click.option("--watch", is_flag=True, help="Refresh every second until Ctrl-C.")
@json_option
@config_option
def scoreboard(watch: bool, as_json: bool, config: ClusterConfig) -> None:
    """Show the state of each worker, its last report to the leading master, and its strikes.

    A worker gets a strike for each report that is overdue. With one strike it gets no tasks until
    it reports again. With two strikes, which take five seconds, it is considered lost and its tasks
    run on other workers. "done" and "failed" count task attempts since this master became leader.

    The second table shows the store nodes. A node gets a strike for each other node that sees it as
    down. With --watch --json, the command prints a line of JSON each second.

    \b
    Examples:
      mapreduce scoreboard
      mapreduce scoreboard --watch
      mapreduce scoreboard --json
    """
    master = open_master(config)
    with open_store(config, may_be_down=True) as store:

        def read() -> dict[str, Any]:
            board: dict[str, Any] = {"workers": None, "error": ""}
            try:
                board["workers"] = master.scoreboard()
            except DynamoError as error:  # a new leader may be elected before the next refresh
                board["error"] = str(error)
            nodes = node_view.statuses(store, config)
            return {**board, "nodes": nodes, "node_contacts": contacts(nodes, nodes)}

        if watch:
            show.watch(read, partial(view, config=config), dict if as_json else None)
            return
        board = read()
    if board["workers"] is None:
        raise Unreachable(board["error"])
    show.answer(as_json, board, view(board, config))
    if lost := list(concerns(board["workers"])):
        raise CommandError("; ".join(lost))


def view(board: Mapping[str, Any], config: ClusterConfig) -> Iterator[str | show.Table]:
    """Yield the worker table, or the reason why no master supplied it, and the node table."""
    if board["workers"] is None:
        yield f"no scoreboard: {board['error']}"
    else:
        yield workers(board["workers"], config)
        yield rule(board["workers"])
    yield ""
    yield nodes(board["nodes"], config)
    yield "one strike for each other node that sees the node as down"


# Workers -----------------------------------------------------------------------------------------

WORKER_CELLS: show.Cells = {
    "worker": lambda worker: worker["name"],
    "node": lambda worker: worker["node"],
    "host": lambda worker: worker["host"],
    "state": lambda worker: _state(worker),
    "slots": lambda worker: f"{servers_view.slots_in_use(worker)} of {worker['slots']}",
    "last contact": lambda worker: f"{show.duration(worker['silent_s'])} ago",
    "strikes": lambda worker: _strikes(worker["strikes"], worker["of"]),
    "done": lambda worker: f"{worker['done']:,}",
    "failed": lambda worker: f"{worker['failed']:,}",
}


def workers(report: Mapping[str, Any], config: ClusterConfig) -> show.Table:
    """Return a table of all workers, including departed ones and those that never reported."""
    known = [{**worker, "of": report["strikes"]} for worker in report["workers"] + report["gone"]]
    names = {worker["name"] for worker in known}
    rows = [show.row(WORKER_CELLS, worker) for worker in known]
    rows += [
        (worker.name, worker.node, "", "never seen", str(worker.slots), "", "", "", "")
        for worker in config.workers
        if worker.name not in names
    ]
    rows.sort(key=lambda row: node_view.in_natural_order(row[0]))
    return show.Table(tuple(WORKER_CELLS), rows)


def _state(worker: Mapping[str, Any]) -> str:
    state: str = worker["state"]
    if trouble := worker.get("trouble"):
        return f"unfit: {trouble}"
    if not worker["draining"]:
        return state
    return "draining" if state == "idle" else f"draining, {state}"


def _strikes(count: int, of: int) -> str:
    return f"{count} of {of}" if count else "0"


def rule(report: Mapping[str, Any]) -> str:
    """Return the legend that explains the workers' strikes (missed heartbeats)."""
    strikes = report["strikes"]
    silent_s = report["strike_s"]
    return (
        f"one strike for each {silent_s:g} s without a report: with 1 strike a worker gets no "
        f"tasks, with {strikes} it is lost and its tasks run on other workers"
    )


def concerns(report: Mapping[str, Any]) -> Iterator[str]:
    """Yield a warning for each lost worker."""
    for worker in report["gone"]:
        if worker["state"] == "lost":
            silent = show.duration(worker["silent_s"])
            yield f"worker {worker['name']} is lost; its last report was {silent} ago"


# Store nodes -------------------------------------------------------------------------------------


def contacts(statuses: Mapping[str, Any], names: Iterable[str]) -> dict[str, dict[str, Any]]:
    """Return how reachable each store node is, according to the statuses of all nodes.

    "silent_s" is the time since the node's last message, or None if unknown. "strikes" lists
    the nodes that see it as down, and "of" counts the other nodes that answered.

    >>> n1 = {"members": {"n2": False}, "silent_s": {"n2": 75.0}}
    >>> contacts({"n1": n1, "n2": "no answer"}, ["n1", "n2"])["n2"]
    {'state': 'no answer', 'silent_s': 75.0, 'strikes': ['n1'], 'of': 1}
    """
    report = node_view.answered(statuses)
    return {name: _contact(name, report) for name in names}


def _contact(name: str, report: node_view.Statuses) -> dict[str, Any]:
    silences = (status["silent_s"] for status in report.values())
    silent_s = min(
        (silences_s[name] for silences_s in silences if name in silences_s), default=None
    )
    return {
        "state": "up" if name in report else "no answer",
        "silent_s": 0.0 if name in report else silent_s,
        "strikes": node_view.seen_as_down_by(name, report),
        "of": len(report.keys() - {name}),
    }


def nodes(statuses: Mapping[str, Any], config: ClusterConfig) -> show.Table:
    """Return a table of the reachability of each store node in cluster.ini."""
    seen = contacts(statuses, config.node_addresses)
    rows = [(node.name, node.address, *_node_row(**seen[node.name])) for node in config.nodes]
    columns = ("node", "address", "state", "last contact", "strikes", "seen as down by")
    return show.Table(columns, rows)


def _node_row(state: str, silent_s: float | None, strikes: list[str], of: int) -> tuple[str, ...]:
    ago = "" if silent_s is None else f"{show.duration(silent_s)} ago"
    return state, "now" if state == "up" else ago, _strikes(len(strikes), of), ", ".join(strikes)
