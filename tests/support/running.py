"""Runs the servers of a cluster.ini for as long as tests need them, and restores shared ones."""

import signal
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress

from dynamo import keyfiles
from dynamo.config import ClusterConfig
from mapreduce.cluster.connection import Connection
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses, Server, servers
from mapreduce.errors import JobError
from tests.support.waiting import DEADLINE_S, wait_until

clusters: list[tuple[ClusterConfig, ClusterProcesses]] = []
"""Those that run now. One that outlives a test is shared, and conftest.py restores it."""
PATIENTLY = "tests.support.serve_patiently"


def patiently(command: list[str]) -> list[str]:
    """The command `python ... -m MODULE ...` of a server, with patient failure detectors."""
    place = command.index("-m") + 1
    return [*command[:place], PATIENTLY, *command[place:]]


class PatientProcesses(ClusterProcesses):
    def command(self, server: Server) -> list[str]:
        return patiently(super().command(server))


@contextmanager
def running(config: ClusterConfig, *, patient: bool = True) -> Iterator[ClusterProcesses]:
    """A test that makes a server silent, and waits until others notice, can't be `patient`."""
    cluster = PatientProcesses(config) if patient else ClusterProcesses(config)
    clusters.append((config, cluster))
    try:
        cluster.up(say=lambda line: None)
        yield cluster
    finally:
        clusters.remove((config, cluster))
        cluster.down(say=lambda line: None)


def restore(config: ClusterConfig, cluster: ClusterProcesses) -> None:
    """Undo what a test may have left: stopped or ended servers, running jobs, drained workers."""
    alive = cluster.running()
    for process in alive.values():
        process.signal(signal.SIGCONT)
    if len(alive) < len(servers(config)):
        cluster.up(say=lambda line: None)
    if config.masters:
        key = str(config.keys / keyfiles.SERVER_KEY) if config.keys else ""
        addresses = config.master_addresses.values()
        with closing(Connection(addresses, timeout_s=DEADLINE_S, key=key)) as master:
            free_workers(master)


def free_workers(master: Connection) -> None:
    """Kill all running jobs, and wait until every worker is idle and takes tasks."""
    for job in master.jobs():
        if job["state"] == "running":
            with suppress(JobError):  # it has just ended
                master.kill_job(job["name"])
    for worker in master.workers():
        if worker["draining"]:
            master.drain_worker(worker["name"], False)
    wait_until(
        lambda: not any(worker["running"] or worker["draining"] for worker in master.workers()),
        "idle workers",
    )
