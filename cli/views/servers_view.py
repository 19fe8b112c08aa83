"""The state of every server of cluster.ini: `mapreduce status` without a job."""

from collections.abc import Collection, Mapping
from typing import Any

import click
import msgspec

from dynamo import host_names
from dynamo.cli.errors import CommandError
from dynamo.cli.health import diagnosis
from dynamo.cli.health.observation import Infos, Observation, Workers, has_leader, observe
from dynamo.cli.views import node_view, reach_view, show
from dynamo.config import ClusterConfig, WorkerConfig
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.engine.scheduling.resources import Resources
from mapreduce.terminal import safe_text

Row = tuple[str, str, str, str, str, str]
"""A server's row, with a cell for each of `SERVER_COLUMNS` except "pid"."""
SERVER_COLUMNS = ("kind", "name", "address", "pid", "state", "version", "details")
DASHBOARD = "`mapreduce ui` prints a link"
NO_LEADER = "not known while no master leads"
REFUSED = "not known while the masters refuse this client"
UNKNOWN = (NO_LEADER, REFUSED)
"""The details of a worker that may be running."""


def print_servers(config: ClusterConfig, as_json: bool) -> None:
    """Print all servers and problems, then raise `CommandError` if a server did not answer."""
    observation = observe(config)
    rows = _with_pids(config, [*_rows(config, observation), *observation.gateways])
    value = [dict(zip(SERVER_COLUMNS, row)) for row in rows]
    show.answer(as_json, value, [show.Table(SERVER_COLUMNS, rows)])
    for problem in diagnosis.problems(observation, config):
        click.echo(f"warning: {safe_text(str(problem))}", err=True)
    if silent := [server for server in value if server["state"] != "up"]:
        # Only a leader knows about the workers, so they are not to blame if none is known.
        silent = [server for server in silent if server["details"] not in UNKNOWN] or silent
        names = ", ".join(f"{server['kind']} {server['name']}" for server in silent)
        raise CommandError(f"no answer from {names}; {_advice(config, observation, silent)}")


def _advice(config: ClusterConfig, observation: Observation, silent: list[dict[str, str]]) -> str:
    """Say what to do about the servers that did not answer."""
    former = diagnosis.non_members(observation)
    removed = {("node", name) for name in former}
    removed |= {("worker", worker.name) for worker in config.workers if worker.node in former}
    others = [server for server in silent if (server["kind"], server["name"]) not in removed]
    advice = []
    if others:
        advice.append(_advice_for_members(config, observation, others))
    if nodes := [s["name"] for s in silent if s["kind"] == "node" and s["name"] in former]:
        advice.append(diagnosis.removal_advice(config, nodes))
    return "; ".join(advice) or "see the details above"


def _advice_for_members(
    config: ClusterConfig, observation: Observation, silent: list[dict[str, str]]
) -> str:
    asked = *config.node_addresses.values(), *config.master_addresses.values()
    if lookup_problems := host_names.problems(asked):
        return lookup_problems
    if all(
        server["pid"] or server["details"] in UNKNOWN or server["address"] in observation.refusals
        for server in silent
    ):
        return "see the details above"
    condition = "if no firewall hides them from this machine, " if len(config.hosts) > 1 else ""
    return f"{condition}start them with `mapreduce up`"


def silent(config: ClusterConfig) -> list[str]:
    """Return the nodes, masters and workers of cluster.ini that do not answer."""
    rows = _rows(config, observe(config))
    return [f"{kind} {name}" for kind, name, _, state, *_ in rows if state != "up"]


def _rows(config: ClusterConfig, observation: Observation) -> list[Row]:
    answers = observation.nodes or {}
    hosts_up = {config.node(name).host for name in node_view.answered(answers)}
    return [*_node_rows(config, answers), *_master_and_worker_rows(config, observation, hosts_up)]


def _with_pids(config: ClusterConfig, rows: list[Row]) -> list[tuple[str, ...]]:
    """Add the process ids of servers that `mapreduce up` started here, and a dashboard's row."""
    running = ClusterProcesses(config).running()
    pids = {(server.kind, server.name): str(process.pid) for server, process in running.items()}
    dashboards = [
        ("ui", "", address, pid, "up", "", DASHBOARD)
        for (kind, address), pid in pids.items()
        if kind == "ui"
    ]
    return [*((*row[:3], pids.get(row[:2], ""), *row[3:]) for row in rows), *dashboards]


def _node_rows(config: ClusterConfig, answers: Mapping[str, Any]) -> list[Row]:
    statuses = node_view.answered(answers)
    rows = []
    for node in config.nodes:
        if status := statuses.get(node.name):
            cells = "up", status["process"]["version"], _node_details(node.name, statuses)
        else:
            cells = "no answer", "", str(answers[node.name])
        rows.append(("node", node.name, node.address, *cells))
    return rows


def _node_details(name: str, statuses: node_view.Statuses) -> str:
    status = statuses[name]
    unknown = status.get("anti_entropy", {}).get("unknown")
    problems = (
        reach_view.node_problem(name, statuses),
        *status.get("incompatible", {}).values(),
        "read-only" if status.get("read_only") else "",
        node_view.lack_of_space(status),
        node_view.slow_disk(status),
        node_view.clock_skew(status),
        status.get("starting", ""),
        "some of its partitions are unknown, see `dynamo status`" if unknown else "",
    )
    return "; ".join(filter(None, problems))


def _master_and_worker_rows(
    config: ClusterConfig, observation: Observation, hosts_up: Collection[str]
) -> list[Row]:
    leader_infos = observation.masters or {}
    refusals = observation.refusals_of(config.master_addresses)
    rows = [
        (*row[:-1], row[-1] or refusals.get(row[1], ""))
        for row in master_rows(config, leader_infos)
    ]
    live = observation.workers.live if isinstance(observation.workers, Workers) else ()
    workers = {worker["name"]: worker for worker in live}
    expected = [worker.name for worker in config.workers]
    for worker in config.workers:
        alive = workers.get(worker.name)
        state, version = ("up", alive.get("version", "")) if alive else ("no answer", "")
        if refusals and not leader_infos:
            details = REFUSED
        else:
            details = _worker_details(alive) or _why_silent(config, worker, leader_infos, hosts_up)
        rows.append(("worker", worker.name, f"next to {worker.node}", state, version, details))
    # Other hosts may run more workers than cluster.ini names, and others may have joined.
    others = [alive for name, alive in workers.items() if name not in expected]
    rows += [
        ("worker", w["name"], _place(w), "up", w.get("version", ""), _worker_details(w))
        for w in others
    ]
    return rows


def _why_silent(
    config: ClusterConfig, worker: WorkerConfig, infos: Infos, hosts_up: Collection[str]
) -> str:
    """Explain why a worker is not registered.

    Returns "" if the worker's host is down, because other rows show that.
    """
    runs = any(s.label == f"worker-{worker.name}" for s in ClusterProcesses(config).running())
    may_run = runs or worker.host in hosts_up
    if not has_leader(infos):
        return NO_LEADER if infos or may_run else ""
    if not may_run:
        return ""
    return reach_view.worker_problem(config.master_addresses.values(), runs=runs)


def _place(worker: Mapping[str, Any]) -> str:
    return f"next to {worker['node']}" if worker["node"] else f"on {worker['host']}"


def _worker_details(worker: Mapping[str, Any] | None) -> str:
    if worker is None:
        return ""
    draining = ", draining" if worker["draining"] else ""
    if trouble := worker.get("trouble"):
        draining = f", unfit: {trouble}"
    slots = f"{slots_in_use(worker)} of {worker['slots']} slots in use{draining}"
    python = f"Python {worker['python']}" if worker.get("python") else ""
    return "; ".join(filter(None, (slots, resources(worker), python)))


def slots_in_use(worker: Mapping[str, Any]) -> int:
    """Return a worker's occupied slots. A task that requests resources may occupy several."""
    return int(worker.get("claimed", {}).get("slots", worker["running"]))


def resources(worker: Mapping[str, Any]) -> str:
    """Describe a worker's resources, and how much memory and how many GPUs are reserved.

    >>> resources({"capacity": {"cpus": 8, "gpus": 2}, "claimed": {"slots": 4, "gpus": 1}})
    '8 CPUs, 2 GPUs (reserved: 1 GPU)'
    """
    capacity = msgspec.convert(worker.get("capacity", {}), Resources)
    reserved = msgspec.convert(worker.get("claimed", {}), Resources)
    return f"{capacity} (reserved: {reserved})" if reserved else str(capacity)


def master_rows(config: ClusterConfig, infos: Infos) -> list[Row]:
    rows = []
    for master in config.masters:
        row = master_row(master.name, master.address, infos.get(master.address))
        problem = reach_view.other_release(master.address, infos) or reach_view.master_problem(
            master.name, infos.values()
        )
        rows.append((*row[:-1], f"{row[-1]}; {problem}") if problem else row)
    return rows


def master_row(name: str, address: str, info: Mapping[str, Any] | None) -> Row:
    if info is None:
        return ("master", name, address, "no answer", "", "")
    up = ("master", name, address, "up", info.get("version", ""))
    if info["leads"]:
        return (*up, f"leader, term {info['term']}")
    leader = info["leader"]
    trouble = info.get("trouble")
    if leader == name:
        role = "elected, loading the jobs" if info.get("is_loading") else "elected"
    else:
        role = f"standby of {leader}" if leader else "standby"
    return (*up, f"{role}; {trouble}" if trouble else role)
