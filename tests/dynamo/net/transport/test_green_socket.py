"""Tests for `GreenSocket`, which blocks only the calling greenlet."""

from collections.abc import Iterator

import gevent
import pytest
from zmq.backend import Socket as Backend
from zmq.constants import DEALER, EVENTS, RCVHWM, SNDHWM
from zmq.error import Again, ZMQError

from dynamo.net.transport.green_socket import GreenSocket
from dynamo.net.transport.sockets import SocketContext
from tests.support.waiting import DEADLINE_S, yield_until

Pair = tuple[GreenSocket, GreenSocket]


@pytest.fixture
def pair() -> Iterator[Pair]:
    """Yield two connected sockets with small message queues."""
    with SocketContext(None) as context, gevent.Timeout(DEADLINE_S):
        ends = context.socket(DEALER), context.socket(DEALER)
        for end in ends:
            end.setsockopt(RCVHWM, 50)
            end.setsockopt(SNDHWM, 50)
        ends[0].bind("inproc://pair")
        ends[1].connect("inproc://pair")
        yield ends
        for end in ends:
            end.close(linger=0)


def test_each_of_many_waiting_greenlets_gets_a_message(pair: Pair) -> None:
    ours, theirs = pair
    waiting = [gevent.spawn(theirs.recv_multipart) for _ in range(20)]
    gevent.sleep(0)
    for number in range(20):
        ours.send_multipart([b"number", b"%d" % number])
    received = sorted(int(greenlet.get()[1]) for greenlet in waiting)
    assert received == list(range(20))


def test_unread_message_leaves_the_gevent_hub_idle(pair: Pair) -> None:
    """A server at its call limit leaves messages unread, and must not busy-wait meanwhile."""
    ours, theirs = pair
    theirs.get(EVENTS)  # Reading EVENTS makes ZeroMQ signal new messages.
    ours.send_multipart([b"later"])
    gevent.idle()
    assert theirs.recv_multipart() == [b"later"]


def test_slow_reader_blocks_only_the_sending_greenlet(pair: Pair) -> None:
    ours, theirs = pair
    sent = []

    def send() -> None:
        for number in range(1000):
            ours.send_multipart([b"%d" % number])
            sent.append(number)

    sender = gevent.spawn(send)
    yield_until(lambda: sent, "the sender to block")
    assert len(sent) < 200
    assert [int(theirs.recv_multipart()[0]) for _ in range(1000)] == list(range(1000))
    sender.get()


def test_a_message_is_sent_again_if_its_connection_ends_between_its_parts(
    pair: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    ours, theirs = pair
    given: list[bytes] = []

    class Interrupted(Backend):
        """A socket that drops the first part and refuses the last, like ZeroMQ on disconnect."""

        @staticmethod
        def send(socket: GreenSocket, part: bytes, flags: int, copy: bool) -> None:
            given.append(part)
            if len(given) == 2:
                # Wake the sender, as a new connection would.
                gevent.spawn(Backend.send, theirs, b"a signal")
                raise Again
            if len(given) > 2:
                Backend.send(socket, part, flags, copy=copy)

    monkeypatch.setattr("dynamo.net.transport.green_socket.Backend", Interrupted)
    ours.send_multipart([b"first", b"last"])
    assert theirs.recv_multipart() == [b"first", b"last"]


@pytest.mark.slow
def test_bidirectional_traffic_misses_no_message(pair: Pair) -> None:
    """ZeroMQ signals a change only once, to whichever call comes first."""
    ours, theirs = pair

    def echo() -> None:
        for _ in range(1000):
            theirs.send_multipart(theirs.recv_multipart())

    def receive() -> int:
        return sum([len(ours.recv_multipart()) for _ in range(1000)])

    echoing, receiving = gevent.spawn(echo), gevent.spawn(receive)
    for _ in range(1000):
        ours.send_multipart([b"one", b"two"])
    assert receiving.get() == 2000
    echoing.get()


def test_busy_socket_does_not_starve_other_greenlets(pair: Pair) -> None:
    ours, _ = pair
    turns = []

    def count() -> None:
        while True:
            turns.append(len(turns))
            gevent.sleep(0)

    def send_to_itself() -> None:
        for _ in range(100):
            ours.recv_multipart()
            pair[1].send_multipart([b"next"])

    pair[1].send_multipart([b"first"])
    counting = gevent.spawn(count)
    gevent.spawn(send_to_itself).get()
    counting.kill()
    assert len(turns) >= 50


def test_closing_a_socket_raises_in_waiting_greenlets(pair: Pair) -> None:
    waiting = [gevent.spawn(pair[0].recv_multipart) for _ in range(3)]
    gevent.sleep(0)
    pair[0].close()
    for greenlet in waiting:
        with pytest.raises(ZMQError):
            greenlet.get()
