"""Repair works together with real 0.4.0 nodes, which hash tree segments differently.

This shows that the `node` protocol needs no new number.
"""

import pytest

from benchmarks.store import many_keys
from dynamo import __version__
from dynamo.cli.options import open_store
from dynamo.config import load
from mapreduce.cluster.launch.ports import free_ports
from tests.dynamo.disk.engines import ENGINES, engine_named
from tests.integration import releases
from tests.protocols.mixed_nodes import PARTITIONS, await_comparisons, configure, loaded_trees, run
from tests.support.lengths import first
from tests.support.running import running
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow

ITEMS = {f"key {number}": b"v" for number in range(300)}


@pytest.fixture
def old(tmp_path_factory):
    return releases.earlier(releases.V0_4, tmp_path_factory)


@pytest.mark.parametrize("joins", first(["0.4.0", __version__], in_ci=1))
def test_nodes_of_both_releases_repair_each_other_and_take_a_new_member(old, tmp_path, joins):
    config = configure(tmp_path)
    with running(config) as servers, open_store(config) as store:
        store.multi_put(ITEMS, w=3, timeout_s=DEADLINE_S)
        servers.down(str, only=["node-n3"])
        run(old, tmp_path, "mapreduce up")
        missed = [*many_keys.put_only_on(config, "n1"), *many_keys.put_only_on(config, "n3")]
        wait_until(
            lambda: all(many_keys.has(config, name, missed) for name in config.node_addresses),
            "the repair in both directions",
        )

        with config.path.open("a") as file:
            file.write(f"[node n4]\naddress = 127.0.0.1:{free_ports(1)[0]}\n")
        for line in "mapreduce up", "dynamo join n4", "dynamo commit", "dynamo transfers --watch":
            run(old if joins == old.version else releases.THIS, tmp_path, line)
        config = load(config.path)
        with open_store(config) as grown:
            statuses = grown.status(DEADLINE_S).values()
            versions = {status["name"]: status["process"]["version"] for status in statuses}
            assert versions == {"n1": __version__, "n2": __version__, "n3": "0.4.0", "n4": joins}
            gained = [key for key in (*ITEMS, *missed) if "n4" in grown.locate(key)]
        assert gained and many_keys.has(config, "n4", gained)


@pytest.mark.parametrize("engine", first(ENGINES, in_ci=1))
def test_running_the_old_release_invalidates_saved_hash_trees(old, tmp_path, engine):
    engine_named(engine)
    config = configure(tmp_path, nodes=2, settings=f"engine = {engine}\nreplicas = 2")
    with running(config) as servers, open_store(config) as store:
        await_comparisons(store)
        store.multi_put(ITEMS, w=2, timeout_s=DEADLINE_S)
        servers.down(str)
        assert loaded_trees(config.node("n1")) == PARTITIONS
        run(old, tmp_path, "mapreduce up")
        run(old, tmp_path, "dynamo put colour green")
    assert loaded_trees(config.node("n1")) == 0


@pytest.mark.long
def test_saved_hash_trees_include_keys_restored_from_an_old_release_backup(old, tmp_path):
    for name in "lost", "new":
        (tmp_path / name).mkdir()
    lost = configure(tmp_path / "lost")
    with running(lost), open_store(lost) as store:
        store.multi_put(ITEMS, timeout_s=DEADLINE_S)
        run(old, tmp_path / "lost", "dynamo backup ../backups")
    config = configure(tmp_path / "new")
    with running(config), open_store(config) as store:
        await_comparisons(store)
        run(releases.THIS, tmp_path / "new", "dynamo restore ../backups")
        assert len(list(store.list("key "))) == len(ITEMS)
    assert [loaded_trees(node) for node in config.nodes] == [PARTITIONS] * 3
