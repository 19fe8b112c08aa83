"""A pytest plugin: one cluster for each pytest process, for all tests that don't harm it.

A module asks for `common_cluster`, and finds no job and no key of earlier modules there. Idle
servers use the processor too, so these modules run last, and the cluster starts with the first.
"""

from collections.abc import Iterator
from contextlib import closing

import pytest

from dynamo.config import ClusterConfig
from dynamo.net.client import Client
from mapreduce.cluster.connection import Connection
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.engine.plan import store_keys
from tests.running import running
from tests.waiting import DEADLINE_S, wait_until


@pytest.fixture(scope="session")
def common_servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClusterConfig]:
    folder = tmp_path_factory.mktemp("common")
    config = write_config(folder, nodes=1, workers=2, slots=1, settings="fsync = no")
    with running(config):
        yield config


@pytest.fixture(scope="module")
def common_cluster(common_servers: ClusterConfig) -> ClusterConfig:
    """One node, which halves the cost of a job, one master, and two workers with one slot each."""
    empty(common_servers)
    return common_servers


def empty(config: ClusterConfig) -> None:
    with closing(Connection(config.master_addresses.values(), timeout_s=DEADLINE_S)) as master:
        # A kill does not end a job that is being committed, and such a job can't be removed.
        wait_until(lambda: all(job["state"] != "running" for job in master.jobs()), "the last job")
        for job in master.jobs():
            master.remove_job(job["name"])
        master.clear_cache(all_users=True)
    with Client(list(config.node_addresses.values())) as store:
        store.multi_delete([key for key in store.list("") if key != store_keys.WORKERS])


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    users = {item.path for item in items if "common_cluster" in getattr(item, "fixturenames", ())}
    items.sort(key=lambda item: item.path in users)
