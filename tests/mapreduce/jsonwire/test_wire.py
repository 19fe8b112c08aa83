"""Sending and receiving JSON messages on sockets, despite fragmentation, junk and slow peers."""

import asyncio
import json
import socket
from collections.abc import Awaitable, Callable

import pytest

from mapreduce.jsonwire import wire
from mapreduce.jsonwire.actions import Report, Send, Undelivered
from mapreduce.jsonwire.messages import (
    Heartbeat,
    NewSortJob,
    NewWorkerJob,
    Shutdown,
    encode,
)
from mapreduce.jsonwire.wire import Heartbeats, Inbox, Outbox, bind
from tests.support.waiting import DEADLINE_S, stall

HOST = "127.0.0.1"
BIG = NewWorkerJob([f"input/file-{i:07}" for i in range(20_000)], "map.py", "out", 7)


class Site:
    """An inbox and an outbox, with a list of the events that they have produced."""

    def __init__(self) -> None:
        self.heard: list[object] = []
        self.outbox = Outbox(self.heard.append)
        self.socket = bind(socket.SOCK_STREAM, HOST, 0)
        self.port = self.socket.getsockname()[1]

    async def listen(self) -> asyncio.Server:
        return await Inbox(self.heard.append).listen(self.socket)

    async def until(self, count: int) -> list[object]:
        async with asyncio.timeout(DEADLINE_S):
            while len(self.heard) < count:
                await asyncio.sleep(0.005)
        return self.heard

    def send(self, message: object, timeout_s: float = DEADLINE_S) -> None:
        self.outbox.send(Send(HOST, self.port, message, timeout_s))  # type: ignore[arg-type]


def on_a_site(play: Callable[[Site], Awaitable[None]], listening: bool = True) -> None:
    async def run() -> None:
        site = Site()
        server = await site.listen() if listening else None
        try:
            await play(site)
        finally:
            site.outbox.close()
            if server:
                server.close()
            site.socket.close()

    asyncio.run(run())


@pytest.mark.slow
def test_small_and_large_messages_arrive_intact_and_in_order() -> None:
    async def play(site: Site) -> None:
        sent = [BIG, Shutdown(), BIG, *(NewSortJob([], str(i), 7) for i in range(50))]
        for message in sent:
            site.send(message)
        assert await site.until(len(sent)) == sent

    assert len(encode(BIG)) > 6 * 65536
    on_a_site(play)


def test_fragmented_message_is_received_before_the_sender_closes() -> None:
    async def play(site: Site) -> None:
        data = json.dumps({"message_type": "heartbeat", "x": "}", "worker_pid": 7}).encode()
        reader, writer = await asyncio.open_connection(HOST, site.port)
        for at in range(0, len(data), 3):
            writer.write(data[at : at + 3])
            await writer.drain()
            await stall(0.001, asyncio.sleep)
        assert await site.until(1) == [Heartbeat(7)]
        assert await reader.read() == b"", "the connection is closed without an answer"
        writer.close()

    on_a_site(play)


@pytest.mark.parametrize("end", [b"", b"\n", b" \r\n\r\n"])
def test_whitespace_after_a_message_is_accepted(end: bytes) -> None:
    async def play(site: Site) -> None:
        _, writer = await asyncio.open_connection(HOST, site.port)
        writer.write(encode(Shutdown()) + end)
        writer.close()
        assert await site.until(1) == [Shutdown()]

    on_a_site(play)


@pytest.mark.parametrize(
    "junk", [b"", b"[]", b"{}", b"\xff\x00", b'{"message_type": ', b"GET / HTTP/1.1\r\n\r\n", b"7"]
)
def test_junk_is_reported_and_the_next_message_is_received(junk: bytes) -> None:
    async def play(site: Site) -> None:
        _, writer = await asyncio.open_connection(HOST, site.port)
        writer.write(junk)
        writer.close()
        site.send(Shutdown())
        heard = await site.until(2)
        assert isinstance(heard[0], Report)
        assert heard[1] == Shutdown()

    on_a_site(play)


def test_silent_connection_does_not_block_other_messages() -> None:
    async def play(site: Site) -> None:
        _, silent = await asyncio.open_connection(HOST, site.port)
        _, half = await asyncio.open_connection(HOST, site.port)
        half.write(b'{"message_type"')
        site.send(Shutdown())
        assert await site.until(1) == [Shutdown()]
        silent.close()
        half.close()

    on_a_site(play)


def test_silent_connection_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(wire, "SILENCE_S", 0.05)

    async def play(site: Site) -> None:
        _, silent = await asyncio.open_connection(HOST, site.port)
        assert await site.until(1) == [Report("ignored an invalid message: 0.05 s of silence")]
        silent.close()

    on_a_site(play)


def test_message_over_the_size_limit_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(wire, "LIMIT_BYTES", 1000)

    async def play(site: Site) -> None:
        _, writer = await asyncio.open_connection(HOST, site.port)
        writer.write(b" " * 2000)
        [report] = await site.until(1)
        assert "more than 1,000 bytes" in str(report)
        writer.close()

    on_a_site(play)


@pytest.fixture
def failures(monkeypatch: pytest.MonkeyPatch) -> asyncio.Queue[OSError]:
    """Return a queue that receives the error of each failed attempt to send."""
    errors: asyncio.Queue[OSError] = asyncio.Queue()
    send_once = wire.send_once

    async def recorded(action: Send) -> None:
        try:
            await send_once(action)
        except OSError as error:
            errors.put_nowait(error)
            raise

    monkeypatch.setattr(wire, "send_once", recorded)
    return errors


def test_message_is_resent_until_the_receiver_listens(failures) -> None:
    async def play(site: Site) -> None:
        site.send(Shutdown())
        for _ in range(2):
            assert isinstance(await failures.get(), ConnectionRefusedError)
        server = await site.listen()
        assert await site.until(1) == [Shutdown()]
        server.close()

    on_a_site(play, listening=False)


def test_message_is_reported_undelivered_after_its_timeout() -> None:
    async def play(site: Site) -> None:
        site.send(Shutdown(), timeout_s=0.0)
        [told] = await site.until(1)
        assert isinstance(told, Undelivered)
        assert (told.host, told.port) == (HOST, site.port)

    on_a_site(play, listening=False)


@pytest.mark.parametrize("host", ["x" * 100, "127.0.0.1\0"])
def test_message_to_an_invalid_host_is_reported_undelivered(host: str) -> None:
    async def play(site: Site) -> None:
        site.outbox.send(Send(host, 6001, Shutdown(), timeout_s=0.0))
        [told] = await site.until(1)
        assert isinstance(told, Undelivered)

    on_a_site(play)


def test_message_to_a_busy_listener_is_retried_beyond_its_timeout(
    failures,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A full listen backlog must not be mistaken for a peer that does not listen.

    A worker's backlog can fill if it finishes each task before accepting the next connection.
    """
    monkeypatch.setattr(wire, "CONNECT_S", 0.05)

    async def play(site: Site) -> None:
        site.socket.listen(0)
        _, first = await asyncio.open_connection(HOST, site.port)
        site.send(Shutdown(), timeout_s=0.0)
        for _ in range(2):
            assert isinstance(await failures.get(), TimeoutError)
        assert site.heard == []
        server = await site.listen()
        first.close()
        assert (await site.until(2))[1] == Shutdown()
        server.close()

    on_a_site(play, listening=False)


@pytest.mark.slow
def test_slow_reader_receives_a_large_message_exactly_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(wire, "CONNECT_S", 0.05)
    names = [f"input/file-{i:07}" for i in range(600_000)]
    message = NewSortJob(names, "out", 7)  # larger than the kernel's socket buffers

    async def play(site: Site) -> None:
        site.socket.listen(5)
        site.send(message)
        await stall(4 * wire.CONNECT_S, asyncio.sleep)
        server = await site.listen()
        assert await site.until(1) == [message]
        await site.outbox.flush(DEADLINE_S)
        assert site.heard == [message]
        server.close()

    on_a_site(play, listening=False)


def test_dropped_message_is_never_delivered(failures) -> None:
    async def play(site: Site) -> None:
        site.send(NewSortJob([], "old", 7))
        await failures.get()  # the first send was refused, and a retry is pending
        site.outbox.drop(HOST, site.port)
        site.send(NewSortJob([], "new", 7))
        server = await site.listen()
        assert await site.until(1) == [NewSortJob([], "new", 7)]
        server.close()

    on_a_site(play, listening=False)


def test_flush_waits_for_pending_messages_until_its_timeout() -> None:
    async def play(site: Site) -> None:
        for _ in range(20):
            site.send(Shutdown())
        await site.outbox.flush(DEADLINE_S)
        assert await site.until(20) == [Shutdown()] * 20
        site.outbox.send(Send(HOST, 1, Shutdown(), timeout_s=1000.0))
        await site.outbox.flush(0.1)

    on_a_site(play)


def test_datagrams_other_than_heartbeats_are_ignored() -> None:
    heard: list[object] = []
    beats = Heartbeats(heard.append)
    for data in (
        b"",
        b"[]",
        b"\xff",
        b'{"message_type": "heartbeat"}',
        encode(Shutdown()),
        encode(Heartbeat(7)),
    ):
        beats.datagram_received(data, None)
    assert heard == [Heartbeat(7)]


def test_bind_error_names_the_port_in_use() -> None:
    with bind(socket.SOCK_DGRAM, HOST, 0) as taken:
        port = taken.getsockname()[1]
        with pytest.raises(OSError, match=f"UDP port {port} of {HOST}"):
            bind(socket.SOCK_DGRAM, HOST, port)
