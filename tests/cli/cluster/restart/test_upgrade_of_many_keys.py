"""`mapreduce restart` upgrades a real 0.4.0 cluster with a million keys under load."""

from contextlib import closing

import pytest

from benchmarks.data import filled
from benchmarks.store import serving
from dynamo import __version__
from dynamo.disk.contract import COPIES, key_of_copy
from dynamo.disk.engines import default_engine, disk_class
from dynamo.net.client import Client
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.loopback import write_config
from tests.cli.cluster.restart.upgrading import await_version, run
from tests.integration import releases
from tests.integration.releases import THIS
from tests.support.waiting import DEADLINE_S

KEYS = 1_000_000


@pytest.mark.long
@pytest.mark.spawns
@pytest.mark.timeout(3600)
def test_upgrade_of_a_million_keys_fails_no_request_and_rollback_keeps_all_data(
    tmp_path, tmp_path_factory
):
    old = releases.earlier(releases.V0_4, tmp_path_factory)
    config = write_config(tmp_path, workers=1, slots=1, settings="timeout_s = 120")
    for node in config.nodes:
        filled.copy(filled.fill(tmp_path, KEYS), node.data)
    written = {}

    def request(number):
        key = filled.key_of(number)
        if number % 2:
            return store.get_async(key)
        written[key] = b"%d" % number
        return store.put_async(key, written[key])

    try:
        run(old, tmp_path, "mapreduce up")
        with Client(config.node_addresses.values(), timeout_s=DEADLINE_S) as store:
            serving.at_rate(request, lambda: print(run(THIS, tmp_path, "mapreduce restart", 3000)))
        await_version(tmp_path, __version__)
        assert "needs a stop" in old.run(tmp_path, "mapreduce", "restart").stderr
        run(THIS, tmp_path, "mapreduce down")
        run(old, tmp_path, "mapreduce up")
        await_version(tmp_path, old.version)
        with Client(config.node_addresses.values(), timeout_s=DEADLINE_S) as store:
            readings = store.multi_get_versions(written)
        assert {key: one.values[0] for key, one in readings.items()} == written
    finally:
        ClusterProcesses(config).down(say=lambda line: None)
    for node in config.nodes:
        with closing(disk_class(default_engine())(node.data)) as disk:
            keys = (key_of_copy(disk_key) for disk_key, _ in disk.scan(*COPIES))
            assert sum(key.startswith("user:") for key in keys) == KEYS
