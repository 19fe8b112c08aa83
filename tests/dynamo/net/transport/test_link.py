"""Tests of `Link` against a real zerorpc server: batching, timeouts and server restarts."""

import errno
import gc
import socket
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import gevent
import gevent.event
import pytest
from zmq.constants import PAIR

from dynamo.errors import DynamoError, Overloaded, Unreachable
from dynamo.net import wire
from dynamo.net.transport import link, queue, rpc
from dynamo.net.transport.link import Link, PeerStopped, Prepare
from dynamo.net.transport.sockets import SocketContext
from dynamo.protocol.messages import Envelope, GetReply, Progress, StoreCopiesReply
from dynamo.values import versions
from mapreduce.cluster.launch.ports import free_ports
from tests.dynamo.net.tunnel import Tunnel
from tests.dynamo.protocol.records import store_copies
from tests.support.waiting import stall, yield_until


class Server:
    """A fake node whose replies the test controls."""

    def __init__(self) -> None:
        self.address = f"127.0.0.1:{free_ports(1)[0]}"
        self.frames: list[list[int]] = []
        self.connections: list[wire.ConnectionId] = []
        self.answers: Callable[[list[Envelope]], bytes] = answer_all
        self.may_answer = gevent.event.Event()
        self.may_answer.set()
        self.open()

    def open(self) -> None:
        self._rpc = rpc.Server({"exchange": self.exchange}, wire.REFUSED_BYTES)
        self._rpc.bind(f"tcp://{self.address}")
        self._running = gevent.spawn(self._rpc.run)

    def exchange(self, frame: bytes) -> bytes:
        decoded = wire.decode(frame)
        envelopes, connection = decoded.envelopes, decoded.connection
        self.connections.append(connection)
        self.frames.append([envelope.message.id for envelope in envelopes])
        self.may_answer.wait()
        return self.answers(envelopes)

    def close(self) -> None:
        """Close all connections without answering pending calls, like a process that exits."""
        self._rpc._task_pool.kill()
        self._running.kill()
        self._rpc.close()
        yield_until(self.is_refusing, "the end of the port, which ZeroMQ closes in its own thread")

    def is_refusing(self) -> bool:
        host, port = self.address.split(":")
        with socket.socket() as caller:
            return caller.connect_ex((host, int(port))) == errno.ECONNREFUSED


class Caller:
    """The calling side of a link, which records replies and lost requests."""

    def __init__(self, address: str, prepare: Prepare | None = None) -> None:
        self.replies: list[int] = []
        self.lost: list[tuple[int, DynamoError]] = []
        self._context = SocketContext(None)
        told = self.on_replies, self.on_lost
        self.link = Link("n1", address, *told, self._context, prepare)

    def close(self) -> None:
        self.link.close()
        self._context.term()

    def on_replies(self, replies: list[Envelope]) -> None:
        self.replies += [one.message.id for one in replies if type(one.message) is not Progress]

    def on_lost(self, requests: list[Envelope], error: DynamoError) -> None:
        self.lost += [(request.message.id, error) for request in requests]

    def send(self, *ids: int, value: bytes = b"") -> None:
        siblings = versions.update(versions.EMPTY, None, "a", value, 1.0)
        self.link.send([Envelope("n1", "n2", store_copies(id, (("key", siblings),))) for id in ids])


def answer_all(envelopes: list[Envelope]) -> bytes:
    replies = [e.reply(StoreCopiesReply(e.message.id)) for e in envelopes]
    return wire.encode(wire.Frame("n2", 0, replies))


def answer_none(envelopes: list[Envelope]) -> bytes:
    return wire.encode(wire.Frame("n2", 0, []))


@pytest.fixture
def server() -> Iterator[Server]:
    server = Server()
    yield server
    server.close()


@pytest.fixture
def caller(server: Server) -> Iterator[Caller]:
    caller = Caller(server.address)
    yield caller
    caller.close()


def test_requests_sent_during_an_exchange_are_batched_into_the_next(
    server: Server, caller: Caller
) -> None:
    server.may_answer.clear()
    caller.send(1)
    yield_until(lambda: server.frames, "the first exchange")
    for id in range(2, 50):
        caller.send(id)
    server.may_answer.set()
    yield_until(lambda: len(caller.replies) == 49, "all replies")
    assert server.frames == [[1], list(range(2, 50))]
    assert caller.lost == []


@pytest.mark.slow
def test_a_large_batch_is_cut_into_frames(server: Server, caller: Caller, monkeypatch) -> None:
    # Keep frames at full size, because a slow link would shrink them.
    monkeypatch.setattr("dynamo.net.transport.link.FRAME_S", 1e9)
    caller.send(*range(1, 11), value=bytes(2 << 20))
    yield_until(lambda: len(caller.replies) == 10, "all replies")
    assert [len(frame) for frame in server.frames] == [3, 3, 3, 1]


def test_pending_request_is_not_sent_twice(server: Server, caller: Caller) -> None:
    server.may_answer.clear()
    caller.send(1)
    yield_until(lambda: server.frames, "the first exchange")
    caller.send(1)
    caller.send(2)
    caller.send(2)
    server.may_answer.set()
    yield_until(lambda: len(caller.replies) == 2, "both replies")
    assert server.frames == [[1], [2]]


def test_requests_forgotten_by_a_restarted_node_are_reported_lost(
    server: Server, caller: Caller
) -> None:
    server.answers = answer_none
    caller.send(1, 2)
    yield_until(lambda: len(caller.lost) == 2, "the news")
    assert {id for id, _ in caller.lost} == {1, 2}
    assert "restarted" in str(caller.lost[0][1])
    assert caller.link.up


def test_link_to_a_silent_node_fails_all_requests_until_the_node_recovers(
    server: Server, caller: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(link, "SILENCE_S", 0.2)
    server.may_answer.clear()
    caller.send(1)
    yield_until(lambda: server.frames, "the first exchange")
    caller.send(2)
    yield_until(lambda: len(caller.lost) == 2, "the news")
    assert not caller.link.up
    caller.send(3)
    assert [id for id, _ in caller.lost] == [1, 2, 3]
    server.may_answer.set()
    yield_until(lambda: caller.link.up, "the next try")
    caller.send(4)
    yield_until(lambda: 4 in caller.replies, "the answer of the node that is back")
    first, *_, last = server.connections
    assert first.incarnation == last.incarnation and first.number < last.number


def test_link_waits_longer_for_a_node_that_is_usually_slow(
    server: Server, caller: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(link, "SILENCE_S", 0.0)
    monkeypatch.setattr(link.Patience, "expected_s", 60.0)
    server.may_answer.clear()
    caller.send(1)
    yield_until(lambda: server.frames, "the first exchange")
    stall(2 * link.HOLD_S, gevent.sleep)
    server.may_answer.set()
    yield_until(lambda: caller.replies, "the answer")
    assert caller.lost == []


def test_malformed_reply_fails_the_request(server: Server, caller: Caller) -> None:
    server.answers = lambda envelopes: b"rubbish"
    caller.send(1)
    yield_until(lambda: caller.lost, "the news")
    assert "does not answer" in str(caller.lost[0][1])


def test_full_link_queue_refuses_requests_immediately(
    server: Server, caller: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(queue, "LIMIT_BYTES", 1 << 20)
    server.may_answer.clear()
    caller.send(1)
    yield_until(lambda: server.frames, "the first exchange")
    caller.send(2, value=bytes(1 << 20))
    caller.send(3, value=bytes(1 << 20))
    assert [(id, type(error)) for id, error in caller.lost] == [(3, Overloaded)]
    server.may_answer.set()
    yield_until(lambda: len(caller.replies) == 2, "the others' replies")


def test_pending_requests_fail_immediately_when_the_peer_stops(
    server: Server, caller: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(link, "SILENCE_S", 3600.0)
    server.may_answer.clear()
    caller.send(1)
    yield_until(lambda: server.frames, "the first exchange")
    caller.send(2)
    server.close()
    yield_until(lambda: len(caller.lost) == 2, "the news")
    assert {type(error) for _, error in caller.lost} == {PeerStopped}
    assert not caller.link.up


def test_link_detects_a_closed_port_immediately_and_reconnects_later(
    server: Server, caller: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(link, "SILENCE_S", 3600.0)
    server.close()
    caller.send(1)
    yield_until(lambda: caller.lost, "the news")
    assert "nothing listens" in str(caller.lost[0][1])
    server.open()
    yield_until(lambda: caller.link.up, "the node that is back")
    caller.send(2)
    yield_until(lambda: caller.replies == [2], "its answer")


def test_node_restart_between_exchanges_loses_no_request(server: Server, caller: Caller) -> None:
    caller.send(1)
    yield_until(lambda: caller.replies == [1], "the answer")
    server.close()
    yield_until(
        lambda: caller.link._connection and caller.link._connection.lost,
        "the end of the connection",
    )
    server.open()
    caller.send(2)
    yield_until(lambda: caller.replies == [1, 2], "the answer of its next life")
    assert caller.lost == []


def test_link_stays_down_and_sends_only_empty_probes_to_a_silent_node(
    server: Server, caller: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(link, "SILENCE_S", 0.1)
    server.may_answer.clear()
    caller.send(1)
    yield_until(lambda: caller.lost, "the news")
    yield_until(lambda: len(server.frames) >= 3, "two more tries")
    assert server.frames[1:3] == [[], []]
    assert not caller.link.up
    assert type(caller.lost[0][1]) is Unreachable


def test_request_is_prepared_at_send_time_and_skipped_if_abandoned(
    server: Server,
) -> None:
    prepared: list[int] = []

    def prepare(request: Envelope) -> Envelope | None:
        prepared.append(request.message.id)
        return None if request.message.id in (2, 4) else request

    caller = Caller(server.address, prepare)
    try:
        server.may_answer.clear()
        caller.send(1)
        yield_until(lambda: server.frames, "the first exchange")
        caller.send(2, 3)
        assert prepared == [1]
        assert [caller.link.has_queued(id) for id in (1, 2, 3)] == [False, True, True]
        server.may_answer.set()
        yield_until(lambda: caller.replies == [1, 3], "the replies")
        caller.send(4)
        yield_until(lambda: prepared == [1, 2, 3, 4], "the turn of the last one")
        assert server.frames == [[1], [3]]
        assert caller.lost == []
        assert caller.link.idle
    finally:
        caller.close()


@pytest.mark.long
@pytest.mark.alone
def test_reconnect_attempts_leak_no_greenlets_or_file_descriptors(
    server: Server, caller: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(link, "RETRY_S", (0.001, 0.001))
    server.close()
    caller.send(1)
    counts = []
    for number in (3, 20):
        yield_until(lambda: caller.link._connection_id.number >= number, "more tries")  # noqa: B023
        gc.collect()
        alive = [each for each in gc.get_objects() if isinstance(each, gevent.Greenlet) and each]
        counts.append((len(alive), len(list(Path("/proc/self/fd").iterdir()))))
    (greenlets, files), (greenlets_later, files_later) = counts
    assert greenlets_later <= greenlets + 5, "each try has a few, and one may be under way"
    assert files_later <= files + 10


@pytest.mark.parametrize("free", [0, 1, 2], ids=lambda free: f"room for {free} of 3")
def test_link_recovers_after_running_out_of_sockets(
    server: Server, caller: Caller, free: int
) -> None:
    caller._context.max_sockets = 3
    others = [caller._context.socket(PAIR) for _ in range(3 - free)]
    caller.send(1)
    yield_until(lambda: caller.lost, "the news")
    assert "can open no further connection: Too many open files" in str(caller.lost[0][1])
    for other in others:
        other.close()
    yield_until(lambda: caller.link.up, "the next try")
    caller.send(2)
    yield_until(lambda: caller.replies == [2], "the answer")


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux reports when data last arrived")
def test_link_notices_an_answer_that_is_arriving_in_one_piece(server: Server) -> None:
    copy = versions.update(versions.EMPTY, None, "a", bytes(90_000), 1.0)
    with Tunnel(server.address) as tunnel:
        caller = Caller(tunnel.address)
        try:
            caller.send(1)
            yield_until(lambda: caller.replies == [1], "the first reply")
            server.may_answer.clear()
            server.answers = lambda requests: wire.encode(
                wire.Frame("n2", 0, [requests[0].reply(GetReply(2, (copy,), ()))])
            )
            caller.send(2)
            yield_until(lambda: [2] in server.frames, "the second request")
            assert not caller.link.is_receiving(2)
            tunnel.bytes_per_s = 200_000
            server.may_answer.set()
            yield_until(lambda: caller.link.is_receiving(2), "the first bytes")
            assert not caller.link.is_receiving(3)
            yield_until(lambda: 2 in caller.replies, "the last bytes")
            assert not caller.link.is_receiving(2)
        finally:
            caller.close()
