"""Finds the problems of the masters and workers."""

from collections.abc import Collection, Iterator, Mapping

from dynamo.cli.health.observation import Observation, Workers, member_addresses
from dynamo.cli.health.problem import CHECK_KEY, Problem, start
from dynamo.cli.views import reach_view
from dynamo.config import ClusterConfig


def of_masters(
    observation: Observation, config: ClusterConfig, store_refuses: bool
) -> Iterator[Problem]:
    """Yield the problems of the masters in cluster.ini, and an outage if none of them leads.

    If the store refuses this client too, that is reported already, and is not repeated.
    """
    infos = observation.masters
    refusals = observation.refusals_of(config.master_addresses)
    if refusals and infos == {}:
        if not store_refuses:
            message = f"no master accepts this client: {min(refusals.values())}"
            problem = Problem.from_error("no_leader", message, CHECK_KEY, server="")
            yield problem._replace(is_outage=True)
    elif isinstance(observation.workers, str):  # only a leader answers the call for the workers
        message = f"no master serves as leader, so no job runs ({observation.workers})"
        remedy = "a majority of the masters must run, reach each other and reach the store"
        yield Problem("no_leader", message, remedy, is_outage=True)
    if infos is None:
        return
    for master in config.masters:
        name = master.name
        info = infos.get(master.address)
        if info is None:
            if name not in refusals:
                message = f"master {name} does not answer at {master.address}"
                yield Problem("master_down", message, start("master", name), name)
            elif infos:
                message = f"master {name}: {refusals[name]}"
                yield Problem.from_error("master_incompatible", message, CHECK_KEY, name)
            continue
        if trouble := info.get("trouble"):
            yield Problem.from_error(
                "master_unfit", f"master {name}: {trouble}", "see its log", name
            )
        if mismatch := reach_view.other_release(master.address, infos):
            remedy = "see `mapreduce restart`"
            yield Problem.from_error(
                "master_incompatible", f"master {name}: {mismatch}", remedy, name
            )
        elif unreached := reach_view.master_problem(name, infos.values()):
            yield Problem(
                "master_unreachable", f"master {name} {unreached}", reach_view.ADVICE, name
            )


def of_workers(
    observation: Observation, config: ClusterConfig, former_nodes: Collection[str]
) -> Iterator[Problem]:
    """Yield the problems of the workers, and an outage if jobs need a worker and have none.

    A worker that has joined from elsewhere may leave at any time, and a worker next to one of
    the `former_nodes` counts as removed, so the absence of these workers is not a problem.
    """
    workers = observation.workers
    if not isinstance(workers, Workers):
        return
    if config.is_from_key:
        # A key file lists no workers, so use those that the leader has seen next to a member.
        ring = observation.ring
        members = member_addresses(ring) if isinstance(ring, Mapping) else {}
        gone = [worker for worker in workers.gone if worker["node"] in members]
        should_have_workers = bool(gone)
        expected = [worker["name"] for worker in gone if worker["state"] == "lost"]
    else:
        should_have_workers = bool(config.workers)
        expected = [worker.name for worker in config.workers if worker.node not in former_nodes]
    takes_tasks = any(not worker["draining"] for worker in workers.live)
    if not takes_tasks and (should_have_workers or workers.live or workers.has_running_jobs):
        remedy = "start workers with `mapreduce up`"
        if workers.live:
            remedy = "fix the unfit workers, or end a drain with `mapreduce drain WORKER --undo`"
        yield Problem("no_worker", "no worker takes tasks, so no job runs", remedy, is_outage=True)
    live = {worker["name"]: worker for worker in workers.live}
    for name in expected:
        if name not in live:
            message = f"worker {name} does not report to the leading master"
            yield Problem("worker_down", message, start("worker", name), name)
    for name, worker in live.items():
        if trouble := worker.get("trouble"):
            message = f"worker {name} takes no tasks: {trouble}"
            yield Problem.from_error("worker_unfit", message, "fix that on its host", name)
