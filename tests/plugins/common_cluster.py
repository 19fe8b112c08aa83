"""A pytest plugin with a small cluster that the tests of one module share."""

from collections.abc import Iterator

import pytest

from dynamo.config import ClusterConfig
from mapreduce.cluster.launch.loopback import write_config
from tests.support.running import running


@pytest.fixture(scope="module")
def common_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClusterConfig]:
    """A cluster with one master and two single-slot workers.

    It has only one node, which halves the cost of a job.
    """
    folder = tmp_path_factory.mktemp("common")
    config = write_config(folder, nodes=1, workers=2, slots=1, settings="fsync = no")
    with running(config):
        yield config
