"""Tests of the RPC server with our client, plain zerorpc clients and malformed input."""

import gc
import os
import struct
from collections.abc import Iterator
from pathlib import Path

import gevent
import msgpack
import pytest
import zerorpc
from gevent.event import Event
from gevent.socket import create_connection, socket
from zmq.sugar.frame import Frame

from dynamo.net.transport import rpc
from dynamo.net.transport.rpc import Server
from dynamo.net.transport.rpc_client import Client
from mapreduce.cluster.launch.ports import free_ports
from tests.support.waiting import DEADLINE_S, yield_until

LIMIT_BYTES = 100_000


class Service:
    """An RPC service with immediate, blocking, failing and large replies."""

    def __init__(self) -> None:
        self._held = 0
        self._may_answer = Event()

    def echo(self, value: object) -> object:
        return value

    def held(self) -> str:
        self._held += 1
        self._may_answer.wait()
        self._held -= 1
        return "done"

    def _release(self, calls: int) -> None:
        """Wait for this many calls of `held`, and answer them."""
        yield_until(lambda: self._held == calls, "the calls")
        self._may_answer.set()
        yield_until(lambda: not self._held, "their end")
        self._may_answer.clear()

    def fail(self) -> None:
        raise ValueError(os.fsdecode(b"no file \xff"))

    def large(self) -> bytes:
        return bytes(30 << 20)


@pytest.fixture
def service() -> Service:
    return Service()


@pytest.fixture
def address(service: Service) -> Iterator[str]:
    address = f"127.0.0.1:{free_ports(1)[0]}"
    server = Server(service, LIMIT_BYTES)
    server.bind(f"tcp://{address}")
    running = gevent.spawn(server.run)
    yield address
    running.kill()
    server.close()


def connect(address: str, timeout_s: float = DEADLINE_S) -> Client:
    client = Client(timeout_s)
    client.connect(address)
    return client


@pytest.fixture
def client(address: str) -> Iterator[Client]:
    client = connect(address)
    yield client
    client.close()


def greenlets() -> int:
    """Count the live greenlets of the current thread.

    Other threads are ignored, because clients of other tests may be running greenlets in them.
    """
    gc.collect()
    found = [each for each in gc.get_objects() if isinstance(each, gevent.Greenlet)]
    return sum(each.parent is gevent.get_hub() and not each.dead for each in found)


@pytest.mark.long
def test_killed_timed_out_and_failed_calls_leak_no_greenlets(
    client: Client, service: Service
) -> None:
    client("echo", 1)
    before = greenlets()
    for _ in range(2 * rpc.SPARE):
        with pytest.raises(ZeroDivisionError):
            call = gevent.spawn(client, "held")
            yield_until(lambda: service._held, "the call")
            call.kill(ZeroDivisionError, block=False)
            call.get()
        with pytest.raises(zerorpc.TimeoutExpired):
            client("held", timeout=0.001)
        with pytest.raises(zerorpc.RemoteError, match="missing 1 required"):
            client("echo")
        service._release(2)
    yield_until(lambda: greenlets() <= before + rpc.SPARE, "the end of the greenlets")


def test_error_message_with_a_surrogate_reaches_the_caller(client: Client) -> None:
    with pytest.raises(zerorpc.RemoteError, match=r"no file \\udcff"):
        client("fail")


@pytest.mark.slow
@pytest.mark.alone
def test_closed_rpc_client_leaves_no_reference_cycles(address: str, service: Service) -> None:
    """Cycles would pile up: a node retries a dead peer every second but rarely runs the GC."""

    def use_and_close() -> None:
        client = connect(address)
        client("echo", 1)
        with pytest.raises(zerorpc.TimeoutExpired):
            client("held", timeout=0.001)
        yield_until(lambda: service._held, "the call")
        client.close()
        service._release(1)

    use_and_close()
    gc.collect()
    gc.disable()
    try:
        use_and_close()
        assert gc.collect() == 0
    finally:
        gc.enable()


@pytest.mark.long
def test_stopping_server_finishes_its_calls_and_leaks_no_greenlets(service: Service) -> None:
    before = greenlets()
    address = f"127.0.0.1:{free_ports(1)[0]}"
    server = Server(service, LIMIT_BYTES)
    server.listen(address)
    running = gevent.spawn(server.run)
    client = connect(address)
    assert client("echo", 1) == 1
    calls = [gevent.spawn(client, "held") for _ in range(3)]
    yield_until(lambda: service._held == 3, "the calls")
    running.kill(block=False)
    service._release(3)
    running.join()
    assert [call.get() for call in calls] == ["done"] * 3
    server.close()
    client.close()
    yield_until(lambda: greenlets() <= before, "the end of the greenlets")


def test_calls_over_the_concurrency_limit_are_queued() -> None:
    address = f"127.0.0.1:{free_ports(1)[0]}"
    at_once: list[int] = []

    class Counting:
        running = 0

        def count(self) -> None:
            self.running += 1
            at_once.append(self.running)
            yield_until(lambda: len(at_once) >= 3, "as many calls as are allowed")
            gevent.idle()  # Give calls over the limit a chance to start.
            self.running -= 1

    server = Server(Counting(), LIMIT_BYTES, calls_at_once=3)
    server.listen(address)
    running = gevent.spawn(server.run)
    client = connect(address)
    gevent.joinall([gevent.spawn(client, "count") for _ in range(50)], raise_error=True)
    assert (len(at_once), max(at_once)) == (50, 3)
    client.close()
    running.kill()
    server.close()


def test_zerorpc_heartbeats_are_answered_during_a_call(address: str, service: Service) -> None:
    """A plain zerorpc client abandons a call if its heartbeats are not answered."""
    plain = zerorpc.Client(f"tcp://{address}", timeout=DEADLINE_S, heartbeat=None)
    try:
        call = plain._multiplexer.channel()
        call.emit("held", ())
        yield_until(lambda: service._held, "the call")
        for _ in range(3):
            call.emit("_zpc_hb", (0,))
            assert call.recv(DEADLINE_S).name == "_zpc_hb"
        service._release(1)
        assert call.recv(DEADLINE_S).args == ["done"]
        assert plain.echo([None, b"\x00", {"a": 1.5}]) == [None, b"\x00", {"a": 1.5}]
    finally:
        plain.close()


def test_oversized_call_is_refused_with_the_reason(client: Client) -> None:
    with pytest.raises(zerorpc.RemoteError, match="over the limit of 100,000") as refused:
        client("echo", bytes(LIMIT_BYTES + 1))
    assert refused.value.name == "TooLarge"


def test_server_ignores_malformed_messages_and_keeps_serving(
    client: Client, service: Service, capfd: pytest.CaptureFixture[str]
) -> None:
    header = {"message_id": b"1", "v": 3}
    events: list[object] = [
        "text",
        [1, "echo", []],
        [{"response_to": ["a list"]}, "echo", [1]],
        [{"response_to": b"1"}, "_zpc_more", ["many"]],
        [{}, "echo", 5],
        [{**header, "v": "new"}, "echo", [1]],
        [{**header, "message_id": [1]}, 7, [1]],
        *[[{"response_to": b"1"}, "more", [1]]] * 200,
    ]
    slow = gevent.spawn(client, "held")
    for event in events:
        client.socket.send_multipart([b"", msgpack.packb(event)])
    for data in b"\xc1 is no msgpack", b"\x93\x80\xa1\x80\x90", b"\x93\x80\xa1e" + b"\x91" * 50_000:
        # The second message has a method name that is not valid UTF-8.
        client.socket.send_multipart([b"", data])
    assert client("echo", b"heard") == b"heard"
    service._release(1)
    assert slow.get() == "done"
    assert "Traceback" not in capfd.readouterr().err


@pytest.fixture
def raw(monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> Iterator[socket]:
    """Yield a TCP socket that has completed ZeroMQ's handshake with a short-timeout server."""
    monkeypatch.setattr(rpc, "PING_S", request.param)
    monkeypatch.setattr(rpc, "SILENCE_S", 0.1)
    host, _, port = request.getfixturevalue("address").partition(":")
    with gevent.Timeout(DEADLINE_S), create_connection((host, int(port))) as raw:
        raw.sendall(b"\xff" + bytes(8) + b"\x7f\x03\x01" + b"NULL".ljust(52, b"\0"))
        ready = b"\x05READY\x0bSocket-Type" + struct.pack(">I", 6) + b"DEALER"
        raw.sendall(b"\x04" + bytes([len(ready)]) + ready)
        heard = b""
        while not heard.endswith(b"Identity\0\0\0\0"):
            heard += raw.recv(1000)
        yield raw


@pytest.mark.parametrize("raw", [0.05], indirect=True, ids=["pinged"])
def test_server_closes_a_connection_that_stalls_mid_message(raw: socket) -> None:
    raw.sendall(b"\x02" + struct.pack(">Q", LIMIT_BYTES) + bytes(LIMIT_BYTES // 2))
    assert raw.recv(1000), "a ping comes first"
    while raw.recv(1000):
        pass


@pytest.mark.slow
@pytest.mark.parametrize("raw", [60.0], indirect=True, ids=["not pinged"])
def test_server_closes_a_connection_whose_reply_is_never_read(raw: socket) -> None:
    call = msgpack.packb([{"message_id": b"1", "v": 3}, "large", []])
    raw.sendall(b"\x01\x00\x00" + bytes([len(call)]) + call)
    port = raw.getpeername()[1]
    yield_until(lambda: not connections(port), "the end of the connection")


def connections(port: int) -> int:
    """Count the established connections of the server at `port`."""
    lines = Path("/proc/net/tcp").read_text().splitlines()[1:]
    ends = [line.split()[1:4] for line in lines]
    return sum([ours.endswith(f":{port:04X}") and state == "01" for ours, _, state in ends])


@pytest.mark.long
def test_last_message_is_freed_without_waiting_for_another(client: Client) -> None:
    def messages() -> int:
        gc.collect()
        return sum([isinstance(each, Frame) for each in gc.get_objects()])

    before = messages()  # Other tests may have left messages in memory.
    assert client("echo", b"x" * 50_000)
    yield_until(lambda: messages() <= before, "the message to be freed")
