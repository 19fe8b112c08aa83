"""Tests for rotating the key of a running in-process server."""

import socket
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import gevent
import pytest
import zerorpc
from msgspec.structs import replace
from zmq import DEALER

from dynamo import keyfiles, users
from dynamo.errors import Unreachable
from dynamo.keyfiles import KeyFile, Role
from dynamo.net.transport.access import AccessControl, caller
from dynamo.net.transport.connection import (
    Connection,
    ConnectionLost,
    HandshakeFailed,
    KeyRefused,
    on_connection,
)
from dynamo.net.transport.green_socket import GreenSocket
from dynamo.net.transport.rpc import Server
from dynamo.net.transport.sockets import SocketContext, new_key
from mapreduce.cluster.launch.ports import free_ports
from tests.support.waiting import DEADLINE_S, yield_until


class Service:
    def who(self) -> str:
        return f"{caller.get().name} ({caller.get().role})"


@pytest.fixture
def file(tmp_path: Path) -> Path:
    """Write the servers' key file and return its path."""
    path = tmp_path / keyfiles.SERVER_KEY
    keyfiles.write(path, new_key("server", cluster="test"))
    return path


def _read() -> tuple[bytes, ...]:
    """Simulate an unreachable store, so that the server reads its users from a local file."""
    raise Unreachable("the store")


@contextmanager
def serving(file: Path, read: Callable[[], tuple[bytes, ...]] = _read) -> Iterator[str]:
    """Run a server with the given key file, and yield its address."""
    [port] = free_ports(1)
    with SocketContext(keyfiles.read(file)) as context:
        access = AccessControl(context.key, context, read)
        server = Server(Service(), 1 << 20, context=context, access=access)
        server.listen(f"127.0.0.1:{port}")
        running = gevent.spawn(server.run)
        try:
            yield f"127.0.0.1:{port}"
        finally:
            running.kill()
            access.close()
            server.close()


def who(address: str, context: SocketContext) -> str:
    with closing(Connection(address, DEADLINE_S, context)) as connection:
        return connection("who")


def is_refused(address: str, key: KeyFile | None) -> bool:
    with SocketContext(key) as context:
        for _ in range(3):
            try:
                who(address, context)
            except KeyRefused:
                return True
            except (ConnectionLost, zerorpc.TimeoutExpired):
                continue
            return False
    return False


@pytest.mark.parametrize("count", [2, 3, 4])
def test_simultaneous_connections_with_the_old_server_key_refuse_no_client(
    file: Path, count: int
) -> None:
    old, new = new_key("server", cluster="test"), keyfiles.read(file)
    key = replace(new, servers=(old.public, new.public))
    with serving(file) as address, closing(SocketContext(key)) as context:
        for connection in [Connection(address, DEADLINE_S, context) for _ in range(count)]:
            with pytest.raises(HandshakeFailed):
                connection("who")
        assert who(address, context) == "server (server)"


def test_failed_handshakes_with_a_relay_end_in_a_refusal(file: Path) -> None:
    address = "127.0.0.1:1"
    with SocketContext(keyfiles.read(file)) as context, closing(context.socket(DEALER)) as client:
        tried = context.connect(client, address, relay="@no-relay")
        assert [context.has_other_key(address, tried) for _ in range(2)] == [False, True]


def test_client_keeps_the_working_server_key_when_the_server_lists_it_first(file: Path) -> None:
    old, new = new_key("server", cluster="test"), keyfiles.read(file)
    key = replace(new, servers=(old.public, new.public))
    with serving(file) as address, SocketContext(key) as context:
        on_connection(address, DEADLINE_S, context, lambda connection: connection("who"))
        context.key = replace(key, servers=(new.public, old.public))
        assert who(address, context) == "server (server)"


@pytest.mark.slow
def test_server_keeps_serving_during_key_rotation(file: Path) -> None:
    old, new = keyfiles.read(file), new_key("server", cluster="test")
    both = replace(old, servers=(old.public, new.public))
    refreshes = 0

    def read() -> tuple[bytes, ...]:
        nonlocal refreshes
        refreshes += 1  # The server has just checked its key file.
        return _read()

    with serving(file, read) as address, SocketContext(keyfiles.read(file)) as context:
        for step in both, replace(new, servers=(new.public, old.public)), new:
            keyfiles.replace(file, step)
            until, lost = refreshes + 2, 0
            while refreshes < until:
                try:
                    assert who(address, context) == "server (server)"
                except ConnectionLost:  # The server is reopening its port with the new key.
                    lost += 1
                gevent.sleep(0.05)
            assert lost <= 3
            assert is_refused(address, new_key("server", cluster="x", servers=(step.public,)))
        assert is_refused(address, old)


@pytest.mark.slow
def test_keyless_clients_keep_working_while_authentication_is_rolled_out(file: Path) -> None:
    key = keyfiles.read(file)
    rolling = replace(key, accepts_plain=True, plain_until=time.time() + 3600)
    keyfiles.replace(file, rolling)
    with (
        serving(file) as address,
        SocketContext(None) as plain,
        SocketContext(keyfiles.read(file)) as keyed,
        closing(Connection(address, DEADLINE_S, plain)) as open_before,
    ):
        assert open_before("who") == who(address, plain) == " (server)"
        yield_until(lambda: not is_refused(address, rolling), "the key to be accepted")
        keyfiles.replace(file, replace(rolling, accepts_plain=False))
        yield_until(lambda: is_refused(address, None), "a refusal")
        with pytest.raises(ConnectionLost):
            open_before("who")
        yield_until(lambda: not is_refused(address, key), "the key to be accepted")
        assert who(address, keyed) == "server (server)"


@pytest.mark.slow
def test_user_key_file_is_updated_with_the_new_server_key(file: Path, tmp_path: Path) -> None:
    old, new = keyfiles.read(file), new_key("server", cluster="test")
    ann = new_key("ann", Role.USER, cluster="test", servers=old.servers)
    keyfiles.write(tmp_path / "ann.key", ann)
    person = users.Person(name="ann", role=Role.USER, public=ann.public, added_at=1.0)
    file.with_name("people.json").write_bytes(users.encode({ann.public: person}))
    with serving(file) as address, SocketContext(keyfiles.read(tmp_path / "ann.key")) as context:
        keyfiles.replace(file, replace(old, servers=(old.public, new.public)))

        def has_learned(*servers: KeyFile) -> bool:
            with suppress(ConnectionLost):
                assert who(address, context) == "ann (user)"
            known = keyfiles.read(tmp_path / "ann.key").servers
            return known == tuple(server.public for server in servers)

        yield_until(lambda: has_learned(old, new), "the new key")
        keyfiles.replace(file, new)
        yield_until(lambda: has_learned(new), "the new key")


@pytest.mark.slow
def test_server_keeps_its_previous_key_if_the_key_file_is_damaged(file: Path, caplog) -> None:
    key = keyfiles.read(file)
    with serving(file) as address, SocketContext(key) as context:
        file.write_text("{")
        yield_until(lambda: "the previous key stays in use" in caplog.text, "the warning")
        assert who(address, context) == "server (server)"


def test_handshake_timeout_is_not_reported_as_a_key_mismatch(
    file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def impatient(self: SocketContext, kind: int) -> GreenSocket:
        made = GreenSocket(self, kind)
        made.handshake_ivl = 1  # The unit is milliseconds. ZeroMQ's default is 30 s.
        return made

    monkeypatch.setattr(SocketContext, "socket", impatient)
    with (
        socket.create_server(("127.0.0.1", 0)) as silent,
        SocketContext(keyfiles.read(file)) as context,
    ):
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        with pytest.raises(zerorpc.TimeoutExpired):
            on_connection(address, 0.1, context, lambda connection: connection("who"))
