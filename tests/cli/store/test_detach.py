"""A cluster refuses to mix with its copies, other clusters or incompatible releases."""

import shutil
import signal
import subprocess

import pytest

from dynamo import release
from dynamo.errors import DynamoError, Unreachable
from dynamo.net.client import Client, admin
from mapreduce.cluster.connection import Connection
from mapreduce.cluster.launch.cluster_processes import servers
from mapreduce.cluster.launch.loopback import write_config
from tests.cli.store.growing import Growing
from tests.support.running import running
from tests.support.waiting import DEADLINE_S, FOREVER_S, wait_until

pytestmark = pytest.mark.slow

STOCK = {f"item:{number}": b"%d" % number for number in range(40)}


def client_of(cluster, timeout_s=DEADLINE_S, **options):
    return Client(cluster.config.node_addresses.values(), timeout_s=timeout_s, **options)


def stock_of(cluster):
    with client_of(cluster) as store:
        return {key: got.value for key, got in store.multi_get(STOCK).items() if got.values}


def take_address(cluster, node, address):
    cluster.take_out(node)
    cluster.add(node, int(address.rpartition(":")[2]))


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    """Yield a running two-node cluster, with a copy of its data and process records in backup/."""
    folder = tmp_path_factory.mktemp("original")
    cluster = Growing(folder, "name = shop", nodes=2)
    with running(cluster.config), client_of(cluster) as store:
        store.multi_put(STOCK)
    shutil.copytree(folder / "var", folder / "backup")
    with running(cluster.config):
        shutil.copytree(folder / "var/run", folder / "backup/run", dirs_exist_ok=True)
        yield cluster


@pytest.fixture
def copy(original, tmp_path):
    """Yield a copy of the original cluster, with the same name but new addresses."""
    shutil.copytree(original.path.with_name("backup"), tmp_path / "var")
    cluster = Growing(tmp_path, "name = shop", nodes=2)
    yield cluster
    cluster.down()


@pytest.mark.guarantee("a copy of a cluster starts")
def test_cluster_copy_starts_only_after_detach_and_leaves_the_original_unchanged(original, copy):
    with pytest.raises(DynamoError, match=r"does not start.*`dynamo detach n[12]`"):
        copy.up()
    copy.run("detach", "n1")
    assert "n1 has the addresses of" in copy.call("detach", "n1", "n2").stderr
    copy.up()
    assert stock_of(copy) == STOCK
    with client_of(copy) as store:
        store.multi_delete(STOCK)
    assert (stock_of(copy), stock_of(original)) == ({}, STOCK)
    mixed = admin.survey({**original.config.node_addresses, "n3": copy.config.node("n1").address})
    assert "another cluster" in mixed.unreachable["n3"]


def test_down_in_a_copy_stops_no_server_of_the_original(original, copy):
    copy.down()
    assert len(original.processes.running()) == 2


def test_a_second_instance_of_a_running_node_does_not_start(original, copy):
    take_address(copy, "n2", original.config.node("n2").address)
    command = copy.processes.command(servers(copy.config)[0])
    result = subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE_S)
    assert result.returncode == 2
    assert f"a copy of the node that runs at {original.config.node('n1').address}" in result.stderr


def test_detach_needs_a_new_address_for_each_member(original, copy):
    take_address(copy, "n2", original.config.node("n2").address)
    assert "has the old address of n2" in copy.call("detach", "n1").stderr
    copy.take_out("n2")
    assert "has no address for n2" in copy.call("detach", "n1").stderr
    copy.add("n3")
    assert "nothing to detach" in copy.call("detach", "n3").stderr
    assert "stop it first" in original.call("detach", "n1").stderr


def test_the_only_node_of_a_cluster_moves_without_detach(tmp_path):
    before = Growing(tmp_path, nodes=1)
    with running(before.config), client_of(before) as store:
        store.multi_put(STOCK)
    after = Growing(tmp_path, nodes=1)
    with running(after.config):
        assert stock_of(after) == STOCK


def test_another_cluster_at_a_members_address_refuses_nodes_and_clients(tmp_path):
    (tmp_path / "other").mkdir()
    ours, other = Growing(tmp_path, nodes=2), Growing(tmp_path / "other", nodes=1)
    take_address(other, "n1", ours.config.node("n2").address)
    with running(ours.config), client_of(ours) as store:
        store.put("first", b"")
        ours.signal("n2", signal.SIGKILL)
        with running(other.config):
            store.multi_put(STOCK, w=1)
            wait_until(lambda: "can't work with n2" in ours.log("n1"), "the reason in the log")
            wait_until(lambda: "refuses calls" in ours.call("status").stdout, "a warning")
            ours.signal("n1", signal.SIGKILL)
            with pytest.raises(Unreachable, match=r"belongs to the cluster 'dynamo' \(id"):
                store.put("item:1", b"")
            assert stock_of(other) == {}
            ours.take_out("n2")
            ours.up()
            wait_until(lambda: not store.get_async("first", r=1).exception(), "the client's return")


@pytest.mark.parametrize("command", ["put item:1 x", "leave n2", "explain item:1"])
def test_commands_refuse_a_cluster_whose_name_differs_from_cluster_ini(original, copy, command):
    copy.path.write_text(original.path.read_text().replace("shop", "rehearsal"))
    result = copy.call(*command.split())
    assert result.exit_code == 1
    assert "cluster 'shop'" in result.stderr
    assert "not to 'rehearsal'" in result.stderr


def test_cluster_ini_without_a_name_matches_any_cluster(original, copy):
    copy.path.write_text(original.path.read_text().replace("name = shop", ""))
    assert copy.run("get", "item:7").strip() == "7"


def test_a_master_refuses_clients_of_another_cluster(tmp_path):
    config = write_config(tmp_path, nodes=1, workers=0, settings="name = shop")
    masters = config.master_addresses.values()
    with running(config):
        assert Connection(masters, timeout_s=DEADLINE_S, cluster="shop").jobs() == []
        with pytest.raises(Unreachable, match="cluster 'shop', not to 'rehearsal'"):
            Connection(masters, timeout_s=FOREVER_S, cluster="rehearsal").jobs()


def test_protocol_mismatch_error_names_the_client_and_server_versions(original, monkeypatch):
    number = release.PROTOCOLS["client"]
    versions = f"the client protocol is 99 for the caller and {number} for the server"
    monkeypatch.setitem(release.PROTOCOLS, "client", 99)
    with client_of(original, FOREVER_S) as store, pytest.raises(Unreachable, match=versions):
        store.get("item:1")
    assert "and 99 for this client" in original.call("status").stdout
