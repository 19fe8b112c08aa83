"""A real cluster whose nodes tests can add and remove, with helpers that run `dynamo`."""

import json
import re
from pathlib import Path
from typing import Any

from click.testing import CliRunner, Result

from dynamo.cli.dynamo import main
from dynamo.config import ClusterConfig, load
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses, servers
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.ports import free_ports
from tests.support.waiting import wait_until


class Growing:
    """A cluster of store nodes in `folder`, which by default begins with n1, n2 and n3."""

    def __init__(self, folder: Path, settings: str = "", nodes: int = 3) -> None:
        write_config(folder, nodes=nodes, masters=0, workers=0, settings=settings)
        self.path = folder / "cluster.ini"

    @classmethod
    def of(cls, path: Path) -> "Growing":
        """Return the cluster that an existing cluster.ini describes."""
        growing = cls.__new__(cls)
        growing.path = path
        return growing

    @property
    def config(self) -> ClusterConfig:
        return load(self.path)

    @property
    def processes(self) -> ClusterProcesses:
        return ClusterProcesses(self.config)

    def up(self) -> None:
        self.processes.up(say=lambda line: None)

    def down(self) -> None:
        self.processes.down(say=lambda line: None)

    def add(self, name: str, port: int = 0) -> None:
        """Add a node to cluster.ini."""
        section = f"[node {name}]\naddress = 127.0.0.1:{port or free_ports(1)[0]}\n"
        self.path.write_text(self.path.read_text() + section)

    def take_out(self, name: str) -> None:
        """Delete a node from cluster.ini."""
        text = re.sub(rf"\[node {name}\]\naddress = .*\n", "", self.path.read_text())
        self.path.write_text(text)

    def signal(self, name: str, number: int) -> None:
        """Send a signal that ends a node, and wait until it has ended."""
        (server,) = [server for server in servers(self.config) if server.name == name]
        process = self.processes.process(server)
        assert process is not None
        process.signal(number)
        wait_until(lambda: not process.alive, f"the end of {name}")

    def log(self, name: str) -> str:
        (server,) = [server for server in servers(self.config) if server.name == name]
        return self.processes.log(server).read_text()

    def call(self, *arguments: str) -> Result:
        return CliRunner().invoke(main, [*arguments, "--config", str(self.path)])

    def run(self, *arguments: str) -> str:
        """Run a `dynamo` command, assert that it succeeds, and return its output."""
        result = self.call(*arguments)
        assert result.exit_code == 0, result.output
        return result.stdout

    def found(self, *arguments: str) -> Any:
        """Run a `dynamo` command with --json, and return the parsed output."""
        return json.loads(self.run(*arguments, "--json"))

    def settle(self) -> None:
        """Wait until the current membership change has finished."""
        done = "the end of a change"
        wait_until(lambda: self.found("transfers")["done"], done, poll_s=0.1)
