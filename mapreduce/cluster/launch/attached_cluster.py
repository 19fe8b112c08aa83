"""The child process of `mapreduce.LocalCluster`, which runs a cluster while its parent lives.

    python -m mapreduce.cluster.launch.attached_cluster NODES WORKERS [FOLDER]

When all servers are ready, it prints two lines: the path of cluster.ini, and the path of the key
file (empty if the cluster has no keys). It stops the servers on SIGTERM or when its stdin is
closed, which also happens when the parent is killed. Without FOLDER, it uses a temporary folder
and deletes it at the end.
"""

import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from dynamo import keyfiles
from dynamo.config import ClusterConfig, load
from dynamo.errors import DynamoError, RequestError
from dynamo.system import lookup, shutdown
from mapreduce.cluster.launch import cluster_keys, new_config
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses


def main(nodes: int, workers: int, folder: str = "") -> None:
    """Run the cluster until stdin is closed. Raise `DynamoError` or OSError if it can't start."""
    with ExitStack() as stack:
        root = folder or stack.enter_context(
            tempfile.TemporaryDirectory(prefix="mapreduce-cluster-")
        )
        config = _config(Path(root), nodes, workers)
        cluster = ClusterProcesses(config, caller=sys.stdin.fileno())
        if running := cluster.running():
            raise RequestError(
                f"{len(running)} servers of {config.path} are running already; connect to them "
                f"with Cluster({str(config.path)!r}), or stop them with `mapreduce down`"
            )
        cluster_keys.create_if_missing(config)
        try:
            cluster.up(_ignore)
            print(config.path)
            print(config.keys / keyfiles.SERVER_KEY if config.keys else "", flush=True)
            sys.stdin.read()
        finally:
            with shutdown.held_back():
                cluster.down(_ignore)


def _config(folder: Path, nodes: int, workers: int) -> ClusterConfig:
    """Load the folder's cluster.ini, or create it, and check its numbers of nodes and workers."""
    path = folder.resolve() / "cluster.ini"
    config = load(path) if lookup.exists(path) else new_config.write(path, nodes, workers)
    node_count = len(config.nodes)
    worker_count = len(config.workers)
    if (node_count, worker_count) != (nodes, workers):
        raise RequestError(
            f"{path} has {node_count} nodes and {worker_count} workers, not {nodes} and {workers}; "
            f"write LocalCluster(nodes={node_count}, workers={worker_count}, ...), or name another "
            "folder"
        )
    return config


def _ignore(_line: str) -> None:
    """Discard a progress message. Server failures are raised as exceptions instead."""


if __name__ == "__main__":
    try:
        with shutdown.by_signal():
            main(int(sys.argv[1]), int(sys.argv[2]), *sys.argv[3:])
    except (DynamoError, OSError) as error:
        sys.exit(str(error))
    except KeyboardInterrupt:
        sys.exit(1)
