"""Finds missing Python packages that would keep a stopped server from starting again."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from importlib.util import find_spec

from dynamo.cli.store.s3 import PACKAGES as GATEWAY_PACKAGES
from dynamo.cli.ui.command import PACKAGES as DASHBOARD_PACKAGES
from dynamo.config import ClusterConfig
from dynamo.disk import engines
from mapreduce.cluster.launch.cluster_processes import Server


def missing(config: ClusterConfig, servers: Iterable[Server]) -> list[str]:
    """Return the packages that `servers` need but that are not installed on this host."""
    needed = {package for server in servers for package in _needed_by(config, server)}
    return sorted(package for package in needed if not find_spec(package))


def _needed_by(config: ClusterConfig, server: Server) -> Iterator[str]:
    metrics = ""
    match server.kind:
        case "node":
            node = config.node(server.name)
            metrics = node.metrics
            with suppress(OSError):  # its folder may belong to another account
                if engine := engines.engine_of(node.data):
                    yield engines.LIBRARIES[engine]
        case "master":
            metrics = config.master(server.name).metrics
        case "worker":
            metrics = config.worker(server.name).metrics
        case "s3":
            metrics = config.gateway(server.name).metrics
            yield from GATEWAY_PACKAGES
        case "ui":
            yield from DASHBOARD_PACKAGES
    if metrics:
        yield "prometheus_client"
