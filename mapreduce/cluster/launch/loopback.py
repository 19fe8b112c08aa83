"""Writes a cluster.ini with free ports of this machine, for demos, tests and benchmarks."""

from pathlib import Path

from dynamo.config import ClusterConfig, load
from mapreduce.cluster.launch import cluster_keys
from mapreduce.cluster.launch.ports import free_ports


def write_config(
    folder: Path,
    *,
    nodes: int = 3,
    masters: int = 1,
    workers: int = 3,
    slots: int | None = None,
    settings: str = "",
    worker_settings: str = "",
) -> ClusterConfig:
    """Write a cluster.ini into `folder` and load it.

    Nodes are named n1, n2, ..., and masters m1, m2, ...; worker w1 belongs to n1, and so on.
    `settings` are extra lines for the [cluster] section, and `worker_settings` for each worker's
    section. If the settings include `keys = keys`, the servers' key is created too. Otherwise the
    cluster has no keys, so every account of this machine can use it.
    """
    ports = iter(free_ports(nodes + 2 * masters))
    lines = ["[cluster]", settings]
    if cluster_keys.SETTING not in settings:
        lines += ["trusted_network = yes"]
    for number in range(1, nodes + 1):
        lines += [f"[node n{number}]", f"address = 127.0.0.1:{next(ports)}"]
    for number in range(1, masters + 1):
        lines += [f"[master m{number}]", f"address = 127.0.0.1:{next(ports)}"]
        lines += [f"election = 127.0.0.1:{next(ports)}"] if masters > 1 else []
    for number in range(1, workers + 1):
        lines += [f"[worker w{number}]", f"node = n{(number - 1) % nodes + 1}"]
        lines += [f"slots = {slots}"] if slots else []
        lines += [worker_settings]
    path = folder / "cluster.ini"
    path.write_text("\n".join([*lines, ""]))
    config = load(path)
    if config.keys is not None:
        cluster_keys.create(config.keys, config.name)
    return config
