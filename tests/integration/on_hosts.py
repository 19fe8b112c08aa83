"""Run clusters and commands on hosts that are network namespaces."""

import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from dynamo.config import load
from tests.integration.job_cluster import JobCluster
from tests.integration.namespaces import Network, ProcessesOnHosts
from tests.support.waiting import DEADLINE_S

HOSTS = ["n1", "n2", "n3"]


class ClusterOnHosts(JobCluster):
    """A cluster with a node, a worker and optionally a master on each host.

    The test itself connects from the host "clients".
    """

    def __init__(
        self,
        folder: Path,
        network: Network,
        masters: int,
        settings: str = "",
        hosts: Sequence[str] = HOSTS,
    ) -> None:
        super().__init__(folder)
        lines = ["[cluster]", "trusted_network = yes", settings]
        for number, host in enumerate(hosts, start=1):
            address = network.address(host)
            lines += [f"[node {host}]", f"address = {address}:7401"]
            lines += [f"[worker w{number}]", f"node = {host}", "slots = 1"]
            if number <= masters:
                lines += [f"[master m{number}]", f"address = {address}:7402"]
                lines += [f"election = {address}:7403"] if masters > 1 else []
        self.config.path.write_text("\n".join(lines))
        self.reload(network)

    def reload(self, network: Network) -> None:
        """Read cluster.ini again."""
        self.config = load(self.config.path)
        self.processes = ProcessesOnHosts(self.config, network)


def run(network: Network, host: str, folder: Path, *words: str, **environment: str) -> str:
    """Run a `mapreduce` command in `folder` on `host`, and return its output."""
    command = network.command(host, [sys.executable, "-P", "-m", "mapreduce", *words])
    ended = subprocess.run(
        command,
        cwd=folder,
        env={**os.environ, **environment},
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )
    assert ended.returncode == 0, f"{words}: {ended.stderr}"
    return ended.stdout
