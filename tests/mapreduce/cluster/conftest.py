"""Fixtures for a cluster that a module's tests share, and for masters that hold elections."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.mapreduce.cluster.consensus.elections import Masters
from tests.mapreduce.cluster.serving import Cluster, cluster_with_books


@pytest.fixture(scope="module")
def shared_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with cluster_with_books(tmp_path_factory.mktemp("cluster") / "store") as cluster:
        yield cluster


@pytest.fixture
def cluster(shared_cluster: Cluster) -> Iterator[Cluster]:
    yield shared_cluster
    shared_cluster.restore()


@pytest.fixture
def masters(tmp_path: Path) -> Iterator[Callable[[int], Masters]]:
    made: list[Masters] = []

    def make(count: int) -> Masters:
        made.append(Masters(tmp_path, count))
        return made[-1]

    yield make
    for one in made:
        for name in list(one.alive):
            one.end(name)
