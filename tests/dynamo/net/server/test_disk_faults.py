"""Tests for real nodes with data folder faults.

The folder disappears or is a mount point, or the node runs out of inodes, file descriptors or disk
space.
"""

import os
import resource
import shutil
from contextlib import closing

import pytest

from dynamo import files, users
from dynamo.config import load
from dynamo.disk.contract import NODE_NAME, Write
from dynamo.disk.engines import disk_class, engine_of
from dynamo.errors import DynamoError, QuorumFailed, ReadOnly
from dynamo.files.catalog import census, folders
from dynamo.keyfiles import KeyFile, Role
from dynamo.net.client import Client
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.loopback import write_config
from tests.cli.conftest import done, failed
from tests.dynamo.backup.stores import MIB, write
from tests.dynamo.net.nodes import call, up
from tests.support.volumes import Volume, mounted
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow
LARGE = os.urandom(200_000)
ANN = KeyFile(cluster="c", name="ann", role=Role.USER, public="p", secret="s", servers=("s",))


@pytest.fixture
def volume(tmp_path):
    """Mount a volume at the data folder of node n1."""
    yield from mounted(Volume, tmp_path / "var" / "n1")


@pytest.fixture
def second_volume(tmp_path):
    yield from mounted(Volume, tmp_path / "var" / "n2")


@pytest.fixture
def configure(tmp_path):
    """Yield a function that writes cluster.ini, and stop all nodes on teardown.

    Request this fixture after any volumes, so that the nodes stop before the volumes are unmounted.
    """

    def configured(nodes=1, **settings):
        lines = "\n".join(f"{name} = {value}" for name, value in settings.items())
        return write_config(tmp_path, nodes=nodes, masters=0, workers=0, settings=lines)

    yield configured
    if (tmp_path / "cluster.ini").exists():
        down(load(tmp_path / "cluster.ini"))


def down(config):
    ClusterProcesses(config).down(say=lambda line: None)


def client(config):
    return Client(config.node_addresses.values(), timeout_s=DEADLINE_S)


def status(store, place=0):
    return list(store.status().values())[place]


def succeeds(action):
    try:
        action()
    except DynamoError:
        return False
    return True


@pytest.mark.parametrize("fault", ["deleted", "replaced"])
def test_node_stops_without_writing_if_its_data_folder_is_removed_or_replaced(
    configure, tmp_path, fault
):
    config = configure()
    folder, other = config.nodes[0].data, tmp_path / "other"
    up(config)
    disk_class(engine_of(folder))(other).close()
    before = {path.name: path.read_bytes() for path in other.iterdir()}
    if fault == "deleted":
        shutil.rmtree(folder)
    else:
        folder.rename(tmp_path / "hidden")
        other = other.rename(folder)
    with client(config) as store, pytest.raises(DynamoError):
        store.put("key", b"value", timeout_s=1.0)
    wait_until(lambda: not ClusterProcesses(config).running(), "the end of the node")
    assert any("has gone away" in log.read_text() for log in tmp_path.rglob("*n1.log"))
    assert {path.name: path.read_bytes() for path in other.iterdir()} == before


def test_node_refuses_the_data_folder_of_another_node(configure, tmp_path):
    config = configure(nodes=2)
    one, other = (node.data for node in config.nodes)

    def swap():
        for source, target in (one, tmp_path / "x"), (other, one), (tmp_path / "x", other):
            source.rename(target)

    up(config)
    with client(config) as store:
        store.put("key", b"value")
    down(config)
    # Remove the node's name, which earlier releases did not store.
    with closing(disk_class(engine_of(one))(one)) as disk:
        disk.commit([Write(NODE_NAME, None)], sync=True)
    up(config)
    down(config)
    swap()
    with pytest.raises(
        DynamoError, match=r"n1 does not start: .* data of node n2|n2 does not start: .* n1"
    ):
        up(config)
    down(config)
    swap()
    up(config)
    with client(config) as store:
        assert store.get("key").value == b"value"


def test_damaged_sole_replica_on_a_mount_point_fails_reads_until_given_up(volume, configure):
    config = configure()
    up(config)
    with client(config) as store:
        store.put("key", b"value")
    down(config)
    (volume.folder / "CURRENT").write_text("garbage\n")
    up(config)
    assert len(list(volume.folder.glob("damaged-*"))) == 1
    with client(config) as store:
        with pytest.raises(DynamoError, match="is unknown"):
            store.get("key")
        assert "when no partition is unknown, " in call(config, "status").stdout
        told = call(config, "give-up", "--partitions")
        failed(told, 1, "--yes")
        assert "100%" in told.stdout
        assert status(store)["anti_entropy"]["unknown"]
        done(call(config, "give-up", "--partitions", "--yes"))
        assert store.get("key").value is None
        failed(call(config, "give-up", "--partitions"), 2, "nothing to give up")


def test_disk_without_free_inodes_is_full_until_files_are_purged(volume, configure):
    volume.run("mount", "-o", "remount,nr_inodes=60", str(volume.folder))
    config = configure(reserve_mb=8)
    up(config)
    with client(config) as store:

        def fill():
            for number in range(60):
                write(store, f"/files/{number}", LARGE)

        with pytest.raises(DynamoError, match="inodes"):
            fill()
        assert status(store)["disk"]["space"] == "full"
        done(call(config, "delete", "-r", "/files", "--purge", "--yes"))
        wait_until(lambda: succeeds(lambda: store.put("key", LARGE)), "room")


def test_too_many_open_files_is_not_treated_as_corruption(configure):
    config = configure()
    up(config)
    with client(config) as store:
        store.put("key", LARGE)
        pid = status(store)["process"]["pid"]
        limits = resource.prlimit(pid, resource.RLIMIT_NOFILE)

        def get_without_files():
            try:
                store.get("key", timeout_s=2.0)
            except DynamoError as error:
                return error

        # Allow only the three standard streams.
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (3, limits[1]))
        wait_until(lambda: "open files" in str(get_without_files()), "an error with the cause")
        resource.prlimit(pid, resource.RLIMIT_NOFILE, limits)
        assert store.get("key").value == LARGE
        assert (status(store)["damaged"]["found"], status(store)["corrupt_reads"]) == (0, 0)
        assert not status(store)["disk"]["damaged"]


def test_access_keys_and_folder_rules_can_change_on_full_disks(configure):
    config = configure(nodes=2, reserve_mb=8)
    up(config)
    with client(config) as store:
        users.add(store, ANN)
        write(store, "/lab/file", LARGE)
    down(config)
    config = with_full_disks(config)
    up(config)
    with client(config) as store:
        with pytest.raises((ReadOnly, QuorumFailed)):
            store.put("key", b"value")
        users.revoke(store, "ann")
        assert [bool(person.revoked_at) for person in users.everyone(store)] == [True]
        folders.change(store, "/lab", lambda _: folders.Rule(owner="bo"))
        # The census cannot write its markers while the disks are full.
        with pytest.raises((ReadOnly, QuorumFailed)):
            census.take(store)
        found = folders.read(store)
        assert (found.rules["/lab"].owner, found.used_bytes) == ("bo", {"/lab": len(LARGE)})


def with_full_disks(config):
    text = config.path.read_text().replace("reserve_mb = 8", f"reserve_mb = {1 << 20}")
    config.path.write_text(text)
    return load(config.path)


@pytest.mark.long
def test_purge_unblocks_a_join_that_waits_for_a_full_node(second_volume, configure):
    config = configure(nodes=2, reserve_mb=8, reap_after_s=11)
    both = config.path.read_text()
    config.path.write_text(both[: both.index("[node n2]")])
    up(load(config.path))
    with client(load(config.path)) as store:
        write(store, "/incoming", os.urandom(60 * MIB))
        # After a move, only a collector scan can free the file's chunks.
        done(call(config, "mv", "/incoming", "/data"))
        config.path.write_text(both)
        second_volume.fill(but_bytes=50 * MIB)
        up(config)
        wait_until(lambda: not call(config, "join", "n2").exit_code, "the planned join")
        done(call(config, "commit"))
        wait_until(lambda: "is full" in call(config, "transfers").stdout, "a full node")
        files.remove(store, "/data", purge=True)
        wait_until(
            lambda: "no change is" in call(config, "transfers").stdout, "the end of the join"
        )
