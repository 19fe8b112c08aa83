"""Real 0.7.0 nodes work beside nodes that copy in key order, read digests and save their trees.

This shows that the `node` protocol needs no new number.
"""

import signal
from collections import Counter

import pytest

from dynamo import __version__
from dynamo.cli.options import open_store
from dynamo.config import load
from dynamo.net.client import inspect
from dynamo.protocol.messages import FetchCopies
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.ports import free_ports
from tests.dynamo.disk.engines import ENGINES, engine_named
from tests.integration import releases
from tests.protocols.mixed_nodes import (
    PARTITIONS,
    await_comparisons,
    configure,
    loaded_trees,
    run,
)
from tests.support.lengths import first
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow

KEYS = [f"key {number}" for number in range(600)]


class Cluster:
    """A cluster whose nodes can run either release, and the values that it should store."""

    def __init__(self, folder, engine):
        engine_named(engine)
        self.folder = folder
        self.config = configure(folder, settings=f"engine = {engine}")
        self.expected = {}

    @property
    def servers(self):
        return ClusterProcesses(self.config)

    def start(self, release):
        """Start the nodes that are not running."""
        run(release, self.folder, "mapreduce up")

    def restart(self, name, release):
        self.servers.down(str, only=[f"node-{name}"])
        self.start(release)

    def crash(self, name):
        [process] = [p for server, p in self.servers.running().items() if server.name == name]
        process.signal(signal.SIGKILL)
        wait_until(lambda: not process.alive, "the end of the node")

    def write(self, keys, value):
        with open_store(self.config) as store:
            store.multi_put(dict.fromkeys(keys, value), timeout_s=DEADLINE_S)
            store.delete(keys[0], timeout_s=DEADLINE_S)
        self.expected |= {**dict.fromkeys(keys, (value,)), keys[0]: ()}

    def join(self, name, release):
        with self.config.path.open("a") as file:
            file.write(f"[node {name}]\naddress = 127.0.0.1:{free_ports(1)[0]}\n")
        self.config = load(self.config.path)
        self.start(release)
        for line in f"dynamo join {name}", "dynamo commit", "dynamo transfers --watch":
            run(release, self.folder, line)

    def statuses(self):
        with open_store(self.config) as store:
            return {status["name"]: status for status in store.status(DEADLINE_S).values()}

    def check(self):
        """Check that each node stores exactly the keys that it owns, and then read them all."""
        with open_store(self.config) as store:
            owners = {key: store.locate(key) for key in KEYS}
            for name in self.config.node_addresses:
                owned = [self.expected[key] if name in owners[key] else () for key in KEYS]
                wait_until(lambda n=name, o=owned: self._stored_on(n) == o, f"the keys of {name}")
            results = store.multi_get(KEYS, r=3, timeout_s=DEADLINE_S)
        assert {key: result.values for key, result in results.items()} == self.expected

    def _stored_on(self, name):
        request = FetchCopies(inspect.REQUEST_ID, tuple(KEYS), even_if_incomplete=True)
        replies = inspect.ask_each({name: self.config.node_addresses[name]}, request, DEADLINE_S)
        return [copy.values for copy in replies[name].siblings]


@pytest.fixture
def old(tmp_path_factory):
    return releases.earlier(releases.V0_7, tmp_path_factory)


@pytest.fixture(params=first(ENGINES, in_ci=1))
def cluster(request, tmp_path):
    cluster = Cluster(tmp_path, request.param)
    yield cluster
    cluster.servers.down(str)


@pytest.mark.parametrize("joins", first([__version__, "0.7.0"], in_ci=1))
def test_rolling_upgrade_with_a_crash_and_a_join_in_the_middle(cluster, old, joins):
    cluster.start(old)
    cluster.write(KEYS, b"first")
    cluster.restart("n1", releases.THIS)
    cluster.write(KEYS[100:], b"second")
    cluster.crash("n1")
    cluster.write(KEYS[200:], b"third")
    cluster.start(releases.THIS)
    cluster.check()

    cluster.join("n4", old if joins == old.version else releases.THIS)
    cluster.check()
    statuses = cluster.statuses()
    versions = {name: status["process"]["version"] for name, status in statuses.items()}
    assert versions == {"n1": __version__, "n2": "0.7.0", "n3": "0.7.0", "n4": joins}
    assert not any("ReadCopies" in statuses[name]["handled"] for name in ("n2", "n3"))

    for name in "n2", "n3", "n4":
        cluster.restart(name, releases.THIS)
    cluster.write(KEYS[300:], b"fourth")
    cluster.join("n5", releases.THIS)
    cluster.check()
    handled = sum((Counter(status["handled"]) for status in cluster.statuses().values()), Counter())
    assert handled["ReadCopies"]


@pytest.mark.long
@pytest.mark.parametrize("old_node_crashes", [True, False])
def test_each_release_opens_the_others_disk_and_trusts_no_stale_tree(
    cluster, old, old_node_crashes
):
    def run_with(release, value, crashes):
        """Write with `release`, stop it, and return how many correct trees n1 has saved."""
        cluster.start(release)
        with open_store(cluster.config) as store:
            await_comparisons(store)
        cluster.write(KEYS, value)
        cluster.check()
        if crashes:
            cluster.crash("n1")
        cluster.servers.down(str)
        return loaded_trees(cluster.config.node("n1"))

    assert run_with(releases.THIS, b"first", crashes=True) == PARTITIONS
    assert run_with(old, b"second", old_node_crashes) == (0 if old_node_crashes else PARTITIONS)
    assert run_with(releases.THIS, b"third", crashes=True) == PARTITIONS
