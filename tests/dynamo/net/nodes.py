"""Start, kill, damage and query the real store nodes of a test."""

import os
import signal
from pathlib import Path

from click.testing import CliRunner, Result

from dynamo.cli.dynamo import main
from dynamo.config import ClusterConfig
from dynamo.disk.contract import Write, copy_key
from dynamo.disk.engines import default_engine, disk_class
from dynamo.errors import NodeFailed
from dynamo.net.client import inspect
from dynamo.values.ring import Ring, claim
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses, servers
from tests.support.waiting import wait_until


def kill(config: ClusterConfig, *names: str, with_signal: int = signal.SIGKILL) -> None:
    """Send a signal to nodes, and for SIGKILL wait until they have ended."""
    processes = ClusterProcesses(config)
    found = [processes.process(s) for s in servers(config) if s.name in names]
    for process in found:
        assert process is not None
        os.kill(process.pid, with_signal)
        if with_signal == signal.SIGKILL:
            wait_until(lambda process=process: not process.alive, f"end of {process}")


def call(config: ClusterConfig, *arguments: str) -> Result:
    """Run the `dynamo` command on the cluster, and return the result."""
    return CliRunner().invoke(main, [*arguments, "--config", str(config.path)])


def kill_and_wait(config: ClusterConfig, name: str) -> None:
    """Kill a node, and wait until its port and its database lock are released.

    The release can come shortly after the process exits, while its threads are cleaned up.
    """
    kill(config, name)
    node = config.node(name)
    wait_until(lambda: _refuses(node.address), f"{node.address} to be free")
    wait_until(lambda: _opens(node.data), f"the lock of {node.data}")


def _refuses(address: str) -> bool:
    answer = inspect.rings([address], timeout_s=0.2)[address]
    return "nothing listens" in str(answer)


def _opens(folder: Path) -> bool:
    try:
        disk_class(default_engine())(folder).close()
    except NodeFailed:
        return False
    return True


def damage(config: ClusterConfig, name: str, key: str) -> None:
    """Flip a bit of the copy that a stopped node keeps of `key`."""
    node = config.node(name)
    disk = disk_class(default_engine())(node.data)
    where = copy_key(
        Ring(claim(sorted(config.node_addresses), 64, config.replicas)).partition_of(key), key
    )
    stored = disk.get(where)
    assert stored is not None
    disk.commit([Write(where, stored[:-1] + bytes([stored[-1] ^ 1]))], sync=True)
    disk.close()


def up(config: ClusterConfig) -> None:
    ClusterProcesses(config).up(say=lambda line: None)
