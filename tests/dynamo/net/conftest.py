"""A real cluster of three nodes: processes, sockets, LevelDB."""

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
    """A cluster that the tests of one module share and must not harm."""
    yield from running(tmp_path_factory.mktemp("cluster"), patient=True)


@pytest.fixture
def own_cluster(tmp_path: Path) -> Iterator[ClusterConfig]:
    """A cluster for one test, which may kill what it likes."""
    yield from running(tmp_path)


@pytest.fixture
def four_nodes(tmp_path: Path) -> Iterator[ClusterConfig]:
    """A cluster in which a node is left over to stand in for another."""
    yield from running(tmp_path, nodes=4)


@pytest.fixture
def client(cluster: ClusterConfig, monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    """As patient as the nodes: conditional puts that left a paused node could both succeed."""
    monkeypatch.setattr(link, "SILENCE_S", PATIENCE_S)
    with Client(addresses(cluster)) as client:
        yield client


def running(folder: Path, nodes: int = 3, patient: bool = False) -> Iterator[ClusterConfig]:
    config = write_config(folder, nodes=nodes, masters=0, workers=0)
    with servers.running(config, patient=patient):
        yield config


def addresses(config: ClusterConfig) -> list[str]:
    return [node.address for node in config.nodes]
