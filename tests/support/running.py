"""Starts and stops test clusters, and restores shared clusters between tests."""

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
"""The running clusters. conftest.py restores any cluster that outlives a test."""
PATIENTLY = "tests.support.serve_patiently"


def with_long_timeouts(command: list[str]) -> list[str]:
    """Rewrite a server's `python -m MODULE` command to use long failure-detection timeouts."""
    place = command.index("-m") + 1
    return [*command[:place], PATIENTLY, *command[place:]]


class PatientProcesses(ClusterProcesses):
    def command(self, server: Server) -> list[str]:
        return with_long_timeouts(super().command(server))


@contextmanager
def running(config: ClusterConfig, *, patient: bool = True) -> Iterator[ClusterProcesses]:
    """Run the cluster's servers during the `with` block.

    `patient` lengthens the failure-detection timeouts. Turn it off if the test waits for a silent
    server to be detected.
    """
    cluster = PatientProcesses(config) if patient else ClusterProcesses(config)
    clusters.append((config, cluster))
    try:
        cluster.up(say=lambda line: None)
        yield cluster
    finally:
        clusters.remove((config, cluster))
        cluster.down(say=lambda line: None)


def restore(config: ClusterConfig, cluster: ClusterProcesses) -> None:
    """Resume or restart servers, kill running jobs and undrain workers after a test."""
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
            with suppress(JobError):  # the job may have just ended
                master.kill_job(job["name"])
    for worker in master.workers():
        if worker["draining"]:
            master.drain_worker(worker["name"], False)
    wait_until(
        lambda: not any(worker["running"] or worker["draining"] for worker in master.workers()),
        "idle workers",
    )
