"""Tests for real nodes on a file system that is full or has become read-only."""

import os
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from dynamo.cli.health import node_problems
from dynamo.cli.views import node_view
from dynamo.config import ClusterConfig, load
from dynamo.errors import DynamoError, QuorumFailed, ReadOnly
from dynamo.net.client import Client
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.loopback import write_config
from tests.cli.store.growing import Growing
from tests.dynamo.net.conftest import addresses
from tests.dynamo.net.nodes import kill, up
from tests.support.volumes import Volume, mounted
from tests.support.waiting import DEADLINE_S, wait_until

MIB = 1 << 20


class Ext4Volume(Volume):
    """An ext4 volume that can turn read-only while files are open, like a failing disk.

    Each mount uses a copy of the previous image. Another test's mount namespace may keep the failed
    file system alive, and mounting the same image would then reuse that file system.
    """

    def mount(self) -> None:
        images = sorted(self.folder.parent.glob(f"{self.folder.name}.*.img"))
        image = self.folder.with_suffix(f".{len(images)}.img")
        if images:
            shutil.copyfile(images[-1], image)
        else:
            with image.open("wb") as file:
                file.truncate(128 * MIB)
            self.run("mkfs.ext4", "-q", str(image))
        self.run("mount", "-o", "loop,errors=remount-ro", str(image), str(self.folder))

    def fail(self) -> None:
        self.run("mount", "-o", "remount,abort", str(self.folder))


@pytest.fixture
def volume(tmp_path: Path) -> Iterator[Volume]:
    """Mount a volume at the data folder of node n2."""
    yield from mounted(Volume, tmp_path / "var" / "n2")


@pytest.fixture
def ext4_volume(tmp_path: Path) -> Iterator[Volume]:
    yield from mounted(Ext4Volume, tmp_path / "var" / "n2")


@pytest.fixture
def cluster_of_three(tmp_path: Path, volume: Volume) -> Iterator[ClusterConfig]:
    yield from running(tmp_path, "reserve_mb = 16")


def running(folder: Path, settings: str) -> Iterator[ClusterConfig]:
    config = write_config(folder, nodes=3, masters=0, workers=0, settings=settings)
    up(config)
    try:
        yield config
    finally:
        ClusterProcesses(config).down(say=lambda line: None)


def why_read_only(client: Client, config: ClusterConfig, node: str) -> str:
    status = client.status()[config.node(node).address]
    return str(status["read_only"]) if isinstance(status, dict) else ""


@pytest.mark.guarantee("a disk is full")
@pytest.mark.slow
@pytest.mark.usefixtures("no_hedged_requests")
def test_full_node_refuses_writes_serves_reads_and_recovers(
    cluster_of_three: ClusterConfig, volume: Volume
) -> None:
    config = cluster_of_three
    keys = [f"key {number}" for number in range(50)]
    with Client(addresses(config), prefer="n2") as client:
        written = client.multi_put(dict.fromkeys(keys, b"1"), w=3)
        assert {len(w.nodes) for w in written.values()} == {3}
        volume.fill(but_bytes=8 * MIB)
        written = client.multi_put(dict.fromkeys(keys, b"2"))
        assert {w.nodes for w in written.values()} <= {("n1", "n3"), ("n3", "n1")}
        wait_until(lambda: why_read_only(client, config, "n2"), "n2 to know that it is full")
        wait_until(
            lambda: (
                "is full: 8.0 MiB are free, 48.0 MiB are needed (reserve_mb = 16)"
                in why_read_only(client, config, "n2")
            ),
            "n2 to say how much it needs to recover",
        )
        with pytest.raises(
            QuorumFailed,
            match=r"n2 is read-only: .* is full: 8.0 MiB are free, 16.0 MiB .* until 48.0",
        ):
            client.put("key 1", b"all three", w=3)
        assert client.get("key 1", r=1).nodes == ("n2",)

        kill(config, "n2")
        up(config)
        wait_until(lambda: client.get("key 2", r=3).value == b"2", "n2 to read again")
        assert client.put("key 2", b"3").nodes
        wait_until(lambda: why_read_only(client, config, "n2"), "n2 to know that it is full")

        volume.make_room()
        wait_until(lambda: not why_read_only(client, config, "n2"), "n2 to take writes again")
        assert set(client.put("key 3", b"3", w=3).nodes) == {"n1", "n2", "n3"}
        last = dict.fromkeys(keys, b"2") | {"key 1": b"all three", "key 2": b"3", "key 3": b"3"}
        assert {key: r.value for key, r in client.multi_get(keys).items()} == last
    log = (config.data / "log" / "node-n2.log").read_text()
    assert log.count("node n2 is read-only: ") == 2
    assert log.count("accepts writes again") == 1
    assert "Traceback" not in log


def fill_with_puts(client: Client) -> dict[str, bytes]:
    """Put values until the node refuses, and return the acknowledged items."""
    acknowledged: dict[str, bytes] = {}
    for number in range(200):
        value = os.urandom(MIB)
        try:
            client.put(f"large {number}", value, n=1, w=1)
        except ReadOnly:
            return acknowledged
        acknowledged[f"large {number}"] = value
    raise AssertionError("200 MiB on a disk of 128 MiB")


def only_node(folder: Path, settings: str) -> ClusterConfig:
    path = write_config(folder, nodes=2, masters=0, workers=0, settings=settings).path
    lines = path.read_text().splitlines()
    first = lines.index("[node n1]")
    path.write_text("\n".join(lines[:first] + lines[first + 2 :]))  # Keep only node n2.
    return load(path)


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("killed", [False, True])
def test_completely_full_disk_loses_no_acknowledged_write(
    tmp_path: Path, volume: Volume, killed: bool
) -> None:
    """With almost no reserve, LevelDB runs out of space and refuses writes until reopened."""
    config = only_node(tmp_path, "reserve_mb = 1")
    volume.fill(but_bytes=60 * MIB)
    up(config)
    try:
        with Client(addresses(config)) as client:
            acknowledged = fill_with_puts(client)
            volume.fill(but_bytes=0)
            with pytest.raises(ReadOnly, match="put of 'more' was refused: n2 is read-only: "):
                client.put("more", b"")
            found = client.multi_get(acknowledged)
            assert {key: reading.value for key, reading in found.items()} == acknowledged
            if killed:
                kill(config, "n2")
            volume.make_room()
            up(config)
            wait_until(lambda: can_put(client), "n2 to take writes again")
            found = client.multi_get(acknowledged)
            assert {key: reading.value for key, reading in found.items()} == acknowledged
            assert len(list(client.list("large"))) in (len(acknowledged), len(acknowledged) + 1)
    finally:
        ClusterProcesses(config).down(say=lambda line: None)


@pytest.mark.long
@pytest.mark.parametrize("restarted", [False, True])
def test_full_node_warns_and_accepts_writes_again_after_deletes(
    tmp_path: Path, volume: Volume, restarted: bool
) -> None:
    config = only_node(tmp_path, "reserve_mb = 16")
    up(config)
    try:
        with Client(addresses(config)) as client:
            acknowledged = fill_with_puts(client)
            assert 100 < len(acknowledged) <= 128 - 16
            if restarted:
                kill(config, "n2")
                volume.fill(but_bytes=12 * MIB)
                up(config)
                wait_until(lambda: client.get("large 0").value, "n2 to read again")
            assert not can_put(client)
            found = node_view.statuses(client, config)
            assert node_view.table(found, config).rows[0][2] == "full"
            [problem] = node_problems.problems(found, {})
            assert "is full: " in problem.message and "delete files or keys" in problem.remedy

            client.multi_delete(list(acknowledged)[:50])
            wait_until(lambda: can_put(client), "n2 to take writes again")
            wait_until(
                lambda: (
                    "disk_nearly_full"
                    in [
                        p.name
                        for p in node_problems.problems(node_view.statuses(client, config), {})
                    ]
                ),
                "the warning that little is free",
            )
            client.multi_delete(acknowledged)
            wait_until(  # The limit allows for the space that RocksDB reserves for its log.
                lambda: shutil.disk_usage(volume.folder).used < 30 * MIB, "the space to come back"
            )
    finally:
        ClusterProcesses(config).down(say=lambda line: None)


@pytest.mark.slow
def test_completely_full_node_accepts_deletes_once_a_little_space_is_free(
    tmp_path: Path, volume: Volume
) -> None:
    config = only_node(tmp_path, "reserve_mb = 64")
    up(config)
    try:
        with Client(addresses(config)) as client:
            client.put("key", b"value")
            volume.fill(but_bytes=0)
            with pytest.raises(ReadOnly, match="even deletes fail"):
                client.delete("key")
            volume.make_room()
            volume.fill(but_bytes=4 * MIB)
            wait_until(lambda: "delete files" in why_read_only(client, config, "n2"), "deletes")
            client.delete("key")
            assert client.get("key").value is None
    finally:
        ClusterProcesses(config).down(say=lambda line: None)


@pytest.mark.long
@pytest.mark.parametrize("plans", [[["n4", "n5"]], [["n4"], ["n5"]]], ids=["together", "in turn"])
def test_adding_nodes_makes_a_full_cluster_writable_and_loses_nothing(
    tmp_path: Path, plans: list[list[str]]
) -> None:
    with ExitStack() as stack:
        for name, size_mib in {"n1": 170, "n2": 180, "n3": 190, "n4": 250, "n5": 250}.items():
            volume = stack.enter_context(contextmanager(mounted)(Volume, tmp_path / "var" / name))
            volume.run("mount", "-o", f"remount,size={size_mib}m", str(volume.folder))
        cluster = Growing(tmp_path, "reserve_mb = 16")
        stack.callback(cluster.down)
        cluster.up()
        config = cluster.config
        client = stack.enter_context(Client(addresses(config)))

        def full_nodes() -> list[str]:
            return [name for name in ("n1", "n2", "n3") if why_read_only(client, config, name)]

        def value_of(key: str) -> bytes:
            return key.encode().ljust(MIB // 4)

        keys = [f"piece {number}" for number in range(20)]
        client.multi_put({key: value_of(key) for key in keys}, ttl_s=3600, ephemeral=True)
        for w, full in (3, ["n1"]), (2, ["n1", "n2"]), (1, ["n1", "n2", "n3"]):
            with pytest.raises((QuorumFailed, ReadOnly)):
                for key in (f"w={w} {number}" for number in range(1000)):
                    client.put(key, value_of(key), w=w)
                    keys.append(key)
            assert full_nodes() == full

        for joining in plans:
            for name in joining:
                cluster.add(name)
                cluster.up()
                cluster.run("join", name)
            cluster.run("commit", cluster.found("plan")["plan"])
            cluster.settle()

        wait_until(lambda: not full_nodes(), "the old nodes to accept writes")
        for key in (f"later {number}" for number in range(20)):
            client.put(key, value_of(key), w=3)
            keys.append(key)
        assert [key for key in keys if client.get(key, r=3).value != value_of(key)] == []


def can_put(client: Client) -> bool:
    try:
        client.put("more", b"", timeout_s=1)
    except DynamoError:
        return False
    return True


@pytest.mark.slow
def test_node_with_a_read_only_disk_refuses_writes_and_serves_reads(
    tmp_path: Path, ext4_volume: Ext4Volume
) -> None:
    config = only_node(tmp_path, "reserve_mb = 1")
    up(config)
    try:
        with Client(addresses(config)) as client:
            client.put("key", b"before")
            ext4_volume.fail()
            with pytest.raises(ReadOnly, match=r"n2 is read-only: .*[Rr]ead-only"):
                client.put("key", b"after")
            assert client.get("key").value == b"before"
            kill(config, "n2")
            ext4_volume.unmount()
            ext4_volume.mount()
            up(config)
            assert client.get("key", timeout_s=DEADLINE_S).value == b"before"
            client.put("key", b"after", timeout_s=DEADLINE_S)
    finally:
        ClusterProcesses(config).down(say=lambda line: None)
