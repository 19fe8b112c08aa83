"""Fixtures for real clusters, with node processes, sockets and disks."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from dynamo.config import ClusterConfig
from dynamo.net.client import Client
from dynamo.net.transport import link
from mapreduce.cluster.launch.loopback import write_config
from tests.support import running as servers
from tests.support.serve_patiently import PATIENCE_S


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClusterConfig]:
    """Yield a cluster that the tests of one module share and must not damage."""
    yield from running(tmp_path_factory.mktemp("cluster"), patient=True)


@pytest.fixture
def own_cluster(tmp_path: Path) -> Iterator[ClusterConfig]:
    """Yield a private cluster whose nodes the test may kill."""
    yield from running(tmp_path)


@pytest.fixture
def four_nodes(tmp_path: Path) -> Iterator[ClusterConfig]:
    """Yield a four-node cluster, so that every key has a fallback node."""
    yield from running(tmp_path, nodes=4)


@pytest.fixture
def client(cluster: ClusterConfig, monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    """Yield a client whose link timeout is as long as that of the nodes.

    If the client failed over from a paused node, two conditional puts could both succeed.
    """
    monkeypatch.setattr(link, "SILENCE_S", PATIENCE_S)
    with Client(addresses(cluster)) as client:
        yield client


def running(folder: Path, nodes: int = 3, patient: bool = False) -> Iterator[ClusterConfig]:
    config = write_config(folder, nodes=nodes, masters=0, workers=0)
    with servers.running(config, patient=patient):
        yield config


def addresses(config: ClusterConfig) -> list[str]:
    return [node.address for node in config.nodes]
