"""Tests authentication and role permissions on a cluster with access keys."""

import contextlib
import io
import os
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest
import zerorpc
from gevent.event import AsyncResult

from dynamo import files, keyfiles, users
from dynamo.errors import BatchFailed, DynamoError, NotPermitted, RequestError
from dynamo.keyfiles import KeyFile, Role
from dynamo.net import wire
from dynamo.net.client import admin, inspect
from dynamo.net.transport.connection import ConnectionLost, on_connection
from dynamo.net.transport.link import Link
from dynamo.net.transport.sockets import SocketContext, new_key
from dynamo.protocol.messages import Envelope, Ping
from dynamo.store import drop_ephemeral
from mapreduce.cluster.connection import Connection
from mapreduce.cluster.launch import processes
from mapreduce.cluster.launch.cluster_keys import SETTING
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.errors import JobError
from tests.integration.keyed_cluster import KeyedCluster
from tests.mapreduce.specs import job_spec
from tests.support.running import running
from tests.support.waiting import DEADLINE_S, FOREVER_S, wait_until

pytestmark = pytest.mark.slow

JOB = b"""
import time
from mapreduce import Mapper
class MyMapper(Mapper):
    def map(self, key, value):
        time.sleep(600)
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[KeyedCluster]:
    folder = tmp_path_factory.mktemp("keyed")
    config = write_config(folder, masters=3, workers=1, settings=SETTING)
    with running(config) as servers:
        yield KeyedCluster(config, servers, folder)


@pytest.fixture(scope="module")
def ann(cluster: KeyedCluster) -> str:
    return cluster.add("ann", Role.USER)


# Role permissions --------------------------------------------------------------------------------


def test_a_standby_forwards_calls_with_the_name_and_the_role_of_their_caller(
    cluster: KeyedCluster, ann: str
) -> None:
    reader = cluster.add("guest", Role.READER)
    with contextlib.closing(Connection(cluster.masters, key=ann)) as masters:
        masters.jobs()
        standby = next(at for at, said in masters.leader_infos().items() if not said["leads"])
    with cluster.client(ann) as store:
        files.write(store, "/forwarded.txt", io.BytesIO(b"line\n"))
    spec = job_spec("forwarded", ("/forwarded.txt",), output="/forwarded", reducers=0)
    with contextlib.closing(Connection(standby, key=ann)) as master:
        assert master.new_job(spec, JOB)["owner"] == "ann"
    with contextlib.closing(Connection(standby, key=reader)) as master:
        assert master.job_status("forwarded")["owner"] == "ann"
        with pytest.raises(DynamoError, match=r"guest \(reader\) may not call remove_job"):
            master.remove_job("forwarded")
    for call, refusal in (
        (("call_for", "ann", "admin", "remove_job", ["forwarded", False]), "may not call call_for"),
        (("forward", "call_for", ["ann", "admin", "jobs", []], 9.0), "not a call that a master"),
    ):
        with SocketContext(keyfiles.read(reader)) as context:
            try:
                said = on_connection(standby, DEADLINE_S, context, lambda on, c=call: on(*c))
            except zerorpc.RemoteError as error:
                said = error.msg
        assert refusal in str(said)
    with contextlib.closing(Connection(standby, key=ann)) as master:
        master.remove_job("forwarded")


def test_nodes_do_not_track_the_connection_of_a_client_with_the_reader_role(
    cluster: KeyedCluster,
) -> None:
    with cluster.client(cluster.add("watched", Role.READER)) as store:
        store.get("colour")
        store._stay_connected(lambda: True, wait=True)
        wait_until(lambda: store._router.presence._first_tries, "an answer")
        assert not any(store._router.presence._first_tries)


def test_reader_role_can_read_but_not_write(cluster: KeyedCluster, ann: str) -> None:
    reader = cluster.add("reader", Role.READER)
    with cluster.client(ann) as store:
        store.put("colour", b"green")
    with cluster.client(reader) as store:
        assert store.get("colour").value == b"green"
        assert "colour" in list(store.list("col"))
        for change in (
            lambda: store.put("colour", b"red"),
            lambda: store.delete("colour"),
            lambda: store.multi_put({"colour": b"red", "size": b"1"}),
        ):
            with pytest.raises(DynamoError, match=r"reader \(reader\) may not write"):
                change()
        assert store.get("colour").value == b"green"


def test_user_key_cannot_impersonate_a_cluster_member(cluster: KeyedCluster, ann: str) -> None:
    """An impersonator could fetch the member's replies and make the member appear to be up."""
    frame = wire.encode(wire.Frame("n2", 0, []))
    with (
        SocketContext(keyfiles.read(ann)) as context,
        pytest.raises(zerorpc.RemoteError, match=r"only members .* can call as 'n2'"),
    ):
        on_connection(cluster.nodes[0], DEADLINE_S, context, lambda node: node("exchange", frame))


def test_user_role_cannot_change_membership_access_keys_or_job_records(
    cluster: KeyedCluster, ann: str
) -> None:
    with cluster.client(ann) as store:
        for key in (users.KEY, "job:wc:code", "piece:{wc:00000}"):
            with pytest.raises(RequestError, match="may not write keys that begin with"):
                store.put(key, b"mine")
        with pytest.raises(BatchFailed, match="1 are done"):
            store.multi_put({"own": b"", "job:wc:code": b"mine"})
        with pytest.raises(RequestError, match=r"ann \(user\) may not drop ephemeral copies"):
            wait_until(lambda: drop_ephemeral(store, "piece:").is_confirmed, "an answer")
    with keyfiles.used(ann):
        report = admin.survey(cluster.config.node_addresses)
        with pytest.raises(RequestError, match=r"ann \(user\) may not change the members"):
            admin.clear(report)


def test_only_its_owner_or_an_administrator_changes_a_job(cluster: KeyedCluster, ann: str) -> None:
    bob, boss = cluster.add("bob", Role.USER), cluster.add("boss", Role.ADMIN)
    with cluster.client(ann) as store:
        with files.Writer(store) as writer:
            writer.write(b"one line\n")
        files.publish(store, "/lines", writer.manifest)
    with contextlib.ExitStack() as stack:
        of = {
            name: stack.enter_context(contextlib.closing(Connection(cluster.masters, key=key)))
            for name, key in (("ann", ann), ("bob", bob), ("boss", boss))
        }
        spec = job_spec("slow", inputs=["/lines"], output="/out/slow", reducers=0)
        of["ann"].submit_job(spec, JOB)
        assert of["bob"].job_status("slow")["owner"] == "ann"
        for change in (
            lambda: of["bob"].kill_job("slow"),
            lambda: of["bob"].pause_job("slow"),
            lambda: of["bob"].new_job(spec, JOB, replace=True),
            lambda: of["bob"].remove_job("slow"),
        ):
            with pytest.raises(JobError, match=r"bob \(user\) may not change the job slow of ann"):
                change()
        with pytest.raises(JobError, match="needs the role admin"):
            of["ann"].drain_worker("w1")
        assert of["bob"].job_status("slow")["state"] == "running"
        assert of["boss"].kill_job("slow")["owner"] == "ann"


# Authentication ----------------------------------------------------------------------------------


def test_revoked_key_is_refused_on_existing_and_new_connections(cluster: KeyedCluster) -> None:
    eve = cluster.add("eve", Role.USER)
    with cluster.client(eve) as before, cluster.client(cluster.server_key) as store:
        before.put("eve", b"was here")
        users.revoke(store, "eve")

        def is_refused() -> bool:
            try:
                before.get("eve")
            except NotPermitted:
                return True
            return False

        wait_until(is_refused, "the refusal of a revoked key")
        with cluster.client(eve) as after, pytest.raises(NotPermitted, match="does not accept"):
            after.get("eve")
        with pytest.raises(RequestError, match="eve has no valid key"):
            users.revoke(store, "eve")


def test_link_of_a_client_blames_its_own_key_and_not_the_servers(cluster: KeyedCluster) -> None:
    node = cluster.config.nodes[0]
    key = new_key("a", Role.USER, cluster="x", servers=keyfiles.read(cluster.server_key).servers)

    def reason(context: SocketContext) -> str:
        lost = AsyncResult()
        callbacks = lambda replies: None, lambda requests, error: lost.set(error)
        with contextlib.closing(Link("a", node.address, *callbacks, context, peer=node.name)) as to:
            to.send([Envelope("a", node.name, Ping(1))])
            return str(lost.get(timeout=DEADLINE_S))

    assert "does not accept the key of a" in inspect.in_hub(reason, key)


@pytest.mark.parametrize("kind", ["none", "unknown", "of another cluster"])
def test_client_without_a_valid_key_is_refused_without_waiting_for_a_timeout(
    cluster: KeyedCluster, tmp_path: Path, kind: str
) -> None:
    key = ""
    if kind != "none":
        servers = keyfiles.read(cluster.server_key).servers if kind == "unknown" else ()
        keyfiles.write(tmp_path / "a.key", new_key("a", Role.ADMIN, cluster="x", servers=servers))
        key = str(tmp_path / "a.key")
    with cluster.client(key) as store, pytest.raises(NotPermitted):
        store.get("colour", timeout_s=FOREVER_S)


def listening(pids: list[int]) -> dict[str, str]:
    """Return the protocol of each internet address on which these processes listen."""
    inodes = set()
    for pid in pids:
        for file in Path(f"/proc/{pid}/fd").iterdir():
            with contextlib.suppress(OSError):
                inodes.add(str(file.readlink()).removeprefix("socket:[").removesuffix("]"))
    found = {}
    for protocol, state in {"tcp": "0A", "tcp6": "0A", "udp": "07", "udp6": "07"}.items():
        for line in Path("/proc/net", protocol).read_text().splitlines()[1:]:
            fields = line.split()
            if fields[3] == state and fields[9] in inodes:
                found[f"127.0.0.1:{int(fields[1].rpartition(':')[2], 16)}"] = protocol
    return found


def answer_to(address: str, data: bytes, wait_s: float = 0.5) -> bytes:
    """Send `data` over plain TCP and return the server's response."""
    host, _, port = address.rpartition(":")
    answer = b""
    with socket.create_connection((host, int(port)), timeout=DEADLINE_S) as connection:
        connection.settimeout(wait_s)
        with contextlib.suppress(OSError):
            connection.sendall(data)
            while chunk := connection.recv(1 << 16):
                answer += chunk
    return answer


def served(address: str, key: KeyFile | None, method: str) -> bool:
    """Return whether the server answers a call made with `key`."""
    with SocketContext(key) as context:
        try:
            on_connection(address, 1.0, context, lambda server: server(method))
        except (ConnectionLost, zerorpc.TimeoutExpired):
            return False
        except zerorpc.RemoteError:
            pass
    return True


@pytest.mark.skipif(not Path("/proc/net/tcp").exists(), reason="it reads /proc")
def test_no_socket_of_the_cluster_serves_anybody_without_a_key(cluster: KeyedCluster) -> None:
    running = list(cluster.processes.running().values())
    found = listening([one.pid for one in [*running, *processes.descendants(running)]])
    expected = {*cluster.nodes, *cluster.masters, *(m.election for m in cluster.config.masters)}
    assert found.keys() == expected and set(found.values()) == {"tcp"}
    server = keyfiles.read(cluster.server_key)
    stranger = new_key("stranger", Role.SERVER, cluster="test", servers=server.servers)
    for address in found:
        greeting = answer_to(address, b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
        assert len(greeting) <= 64 and greeting[:1] in (b"", b"\xff"), address  # ZMTP's greeting
        for key in (None, stranger):
            assert not served(address, key, "status"), address
            assert not served(address, key, "leader"), address


def test_unauthenticated_connections_do_not_disrupt_nodes_or_leak_memory(
    cluster: KeyedCluster, ann: str
) -> None:
    running = list(cluster.processes.running().values())

    def rss_mib() -> float:
        sizes = (Path(f"/proc/{one.pid}/statm").read_text().split()[1] for one in running)
        return sum(map(int, sizes)) * os.sysconf("SC_PAGE_SIZE") / (1 << 20)

    with cluster.client(ann) as store:
        store.put("still", b"here")
        before = rss_mib()
        for number in range(1000):
            address = cluster.nodes[number % 3]
            host, _, port = address.rpartition(":")
            with socket.create_connection((host, int(port)), timeout=DEADLINE_S) as connection:
                connection.sendall(b"\xff" + bytes(8) + b"\x7f\x03\x00NULL" + bytes(48))
        assert store.get("still").value == b"here"
        assert rss_mib() - before < 30
