"""The commands `dynamo status` and `dynamo stats`: state, load and latency of the nodes."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

import click

from dynamo import keyfiles
from dynamo.cli.common_options import json_option
from dynamo.cli.errors import CommandError
from dynamo.cli.health import diagnosis
from dynamo.cli.health.observation import observe
from dynamo.cli.options import config_option, open_store
from dynamo.cli.views import node_view, show
from dynamo.cli.views.node_view import Statuses, milliseconds, rate
from dynamo.config import ClusterConfig

KINDS = ("put", "get", "delete", "list")
REQUEST_COLUMNS = ("node", "kind", "/s 10 s", "/s 1 min", "p50 ms", "p95 ms", "p99 ms", "p99.9 ms")
NODE_CELLS: show.Cells = {
    "up for": lambda status: show.duration(status["uptime_s"]),
    "memory": lambda status: node_view.memory(status["process"]),
    "disk": lambda status: show.size(status["disk"]["used_bytes"]),
    "free": lambda status: show.size(status["disk"]["free_bytes"]),
    "in flight": lambda status: f"{status['requests_in_flight']:,}",
    "inbox": lambda status: f"{status['queues']['inbox_requests']:,}",
    "commits/s": lambda status: rate(status["commits"]["per_s_10s"]),
    "commit ms": lambda status: _pair(milliseconds, status["commits"], "p50_ms", "p99_ms"),
    "writes each": lambda status: _pair(rate, status["commits"]["writes"], "p50", "p99"),
}

START_NODES = "start nodes with `mapreduce up`"


@click.command()
@json_option
@config_option
def status(as_json: bool, config: ClusterConfig) -> None:
    """Show the state of each node, the failures that the cluster tolerates, and warnings.

    The warnings are the problems that `mapreduce health` lists, including those of masters and
    workers. The exit code is 1 if a node does not answer.

    "share": the part of all partitions that the node owns. "p99 ms": 99th percentile of the latency
    of client requests in the last minute. "hints": writes that the node stores for others that are
    down. Rates are averages of the last ten seconds; `dynamo stats` has more rates and percentiles.
    "last full anti-entropy": when each node last finished comparing its data with all others.
    "connected as": the name, the role and the file of your key, if the cluster has keys.

    \b
    Examples:
      dynamo status
      dynamo status --json
    """
    observation = observe(config)
    answers = observation.nodes or {}
    problems = diagnosis.problems(observation, config)
    ring = observation.ring
    key = keyfiles.chosen() if node_view.answered(answers) else None
    connected_as = key and {"name": key.name, "role": key.role, "key_file": key.path}
    value = {
        "nodes": answers,
        "tolerance": ring["tolerance"] if isinstance(ring, Mapping) else None,
        "warnings": [str(problem) for problem in problems],
        "connected_as": connected_as,
    }
    show.answer(
        as_json, value, _status_view(value, diagnosis.tolerance(observation, config), config)
    )
    silent = node_view.silent(answers)
    advice = START_NODES
    if diagnosis.non_members(observation).issuperset(silent):
        advice = diagnosis.removal_advice(config, silent)
    elif observation.refusals_of(config.node_addresses).keys() >= set(silent):
        advice = "they run, but refuse this client"
    _fail_for_silent(answers, advice)


def _status_view(
    value: Mapping[str, Any], tolerance: str, config: ClusterConfig
) -> Iterator[str | show.Table]:
    yield node_view.table(value["nodes"], config)
    yield from node_view.detail_lines(node_view.answered(value["nodes"]))
    if tolerance:
        yield tolerance
    if key := value["connected_as"]:
        yield f"connected as {key['name']} ({key['role']}), with {key['key_file']}"
    yield from (f"warning: {line}" for line in value["warnings"])


@click.command()
@click.argument("node", required=False)
@click.option("--watch", is_flag=True, help="Refresh every second until Ctrl-C.")
@json_option
@config_option
def stats(node: str | None, watch: bool, as_json: bool, config: ClusterConfig) -> None:
    """Show requests, commits and queues of all nodes, or of NODE.

    Latencies are of client requests in the last minute, from arrival at the node until the reply
    was ready. "commit ms" and "writes each" show the median and the 99th percentile of the duration
    and size of commits to disk. Memory excludes memory-mapped files. A node may delay bulk work,
    such as a job's reads and writes, to keep an application's requests fast. A line below the
    tables names each node that does so; the latencies exclude these delays. With --watch --json,
    prints a line of JSON each second.

    \b
    Examples:
      dynamo stats
      dynamo stats n2 --watch
      dynamo stats --json
    """
    names = [config.node(node).name] if node else list(config.node_addresses)
    with open_store(config, may_be_down=True) as store:

        def read() -> dict[str, Any]:
            answers = node_view.statuses(store, config)
            return {name: answers[name] for name in names}

        if watch:
            show.watch(read, _watched, figures if as_json else None)
            return
        answers = read()
    show.answer(as_json, figures(answers), _view(answers))
    _fail_for_silent(answers)


def _view(answers: Mapping[str, Any]) -> Iterator[str | show.Table]:
    for table in tables(node_view.answered(answers)):
        yield table
        yield ""
    for name, status in node_view.answered(answers).items():
        bulk = status.get("bulk_work")
        if bulk and (bulk["yields"] or bulk["waiting"]):
            yield (
                f"{name}: bulk work yields to an application whose last requests took up to "
                f"{milliseconds(bulk['application_p99_ms'])} ms (target {bulk['target_ms']:g} ms); "
                f"waiting requests: {bulk['waiting']:,}"
            )


def _watched(answers: Mapping[str, Any]) -> Iterator[str | show.Table]:
    yield from _view(answers)
    yield from (f"warning: no answer from {name}" for name in node_view.silent(answers))


def figures(answers: Mapping[str, Any]) -> dict[str, Any]:
    """Return the output of `stats --json`: each node's status, and totals over all nodes."""
    statuses = node_view.answered(answers)
    return {
        "nodes": answers,
        "total": {kind: total_of(kind, statuses) for kind in KINDS},
    }


def total_of(kind: str, statuses: Statuses) -> dict[str, float]:
    """Return the rates and latency percentiles of one kind of request over all nodes."""
    sections = [status["requests"][kind] for status in statuses.values()]
    seconds = node_view.histogram_of(sections)
    rates = {key: sum(section[key] for section in sections) for key in ("per_s_10s", "per_s_60s")}
    shares = {"p50_ms": 50.0, "p95_ms": 95.0, "p99_ms": 99.0, "p99_9_ms": 99.9}
    return {**rates, **{key: 1000 * seconds.percentile(share) for key, share in shares.items()}}


def tables(statuses: Statuses) -> Sequence[show.Table]:
    """Return a table of the last minute's requests and a table of the nodes' state."""
    requests = show.Table(REQUEST_COLUMNS, list(_request_rows(statuses)))
    if not requests.rows:
        requests = show.Table(["requests"], [["no client request in the last minute"]])
    nodes = [(name, *show.row(NODE_CELLS, status)) for name, status in statuses.items()]
    return requests, show.Table(["node", *NODE_CELLS], nodes)


def _request_rows(statuses: Statuses) -> Iterator[tuple[str, ...]]:
    sections = [(name, kind, s["requests"][kind]) for name, s in statuses.items() for kind in KINDS]
    if len(statuses) > 1:
        sections += [("all", kind, total_of(kind, statuses)) for kind in KINDS]
    for *names, section in sections:
        if not section["per_s_60s"]:
            continue
        rates = (rate(section[key]) for key in ("per_s_10s", "per_s_60s"))
        times = (milliseconds(section[key]) for key in ("p50_ms", "p95_ms", "p99_ms", "p99_9_ms"))
        yield (*names, *rates, *times)


def _pair(text: Callable[[float], str], section: Mapping[str, Any], *keys: str) -> str:
    return " / ".join(text(section[key]) for key in keys)


def _fail_for_silent(answers: Mapping[str, Any], advice: str = START_NODES) -> None:
    if silent := node_view.silent(answers):
        raise CommandError(f"no answer from {', '.join(silent)}; {advice}")
