"""Tests for sending large RPC messages in parts, which tells a slow link from a dead link."""

import os
from contextlib import closing

import gevent
import pytest
import zerorpc
from hypothesis import given
from hypothesis import strategies as st

from dynamo.net.transport import events, parts, rpc
from dynamo.net.transport.connection import Connection
from dynamo.net.transport.sockets import shared
from mapreduce.cluster.launch.ports import free_ports
from tests.dynamo.net.tunnel import Tunnel
from tests.support.waiting import DEADLINE_S, yield_until

LIMIT_BYTES = 2 << 20
LARGE = os.urandom(1 << 20)


@pytest.fixture
def server():
    server = rpc.Server({"echo": lambda value: value}, LIMIT_BYTES)
    server.address = f"127.0.0.1:{free_ports(1)[0]}"
    server.listen(server.address)
    running = gevent.spawn(server.run)
    yield server
    running.kill()
    server.close()


def connect(address, on_progress=None):
    return closing(Connection(address, DEADLINE_S, shared(), on_progress=on_progress))


@pytest.mark.slow
@given(st.integers(1, 10 << 20), st.integers(-1, 1 << 20))
def test_message_is_split_into_a_bounded_number_of_parts_and_reassembled(size_bytes, part_bytes):
    message, assembly = (LARGE * 10)[:size_bytes], parts.Assembly()
    *unfinished, whole = (assembly.add(*part) for part in parts.cut(message, part_bytes))
    assert whole == message
    assert not any(unfinished) and len(unfinished) < parts.MAX_PARTS


@pytest.mark.slow
def test_slow_call_does_not_time_out_while_parts_keep_arriving(server):
    with Tunnel(server.address, len(LARGE) / 1.5) as tunnel, connect(tunnel.address) as call:
        assert call("echo", LARGE, timeout_s=1.0) == LARGE
        assert call.pace.bytes_in(1.0) < len(LARGE)


def test_call_times_out_if_the_link_dies_mid_transfer(server):
    with (
        Tunnel(server.address, 1e6) as tunnel,
        connect(tunnel.address, on_progress=tunnel.is_open.clear) as call,
        pytest.raises(zerorpc.TimeoutExpired),
    ):
        call("echo", LARGE, timeout_s=0.5)


def test_messages_are_not_split_on_a_fast_link(server):
    seen = []
    with connect(server.address, lambda: seen.append("part")) as call:
        call.pace.took(0.01, size_bytes=8 << 20)
        assert call("echo", LARGE) == LARGE
    assert not seen


def test_concurrent_large_calls_do_not_mix_their_parts(server):
    values = [bytes([number]) + LARGE for number in range(4)]
    with connect(server.address) as call:
        calls = [gevent.spawn(call, "echo", value) for value in values]
        assert [one.get() for one in calls] == values


def test_size_limit_applies_to_a_call_sent_in_parts(server):
    with connect(server.address) as call, pytest.raises(zerorpc.RemoteError, match="TooLarge"):
        call("echo", LARGE * 3)


def send_part(call, *args):
    part = events.encode({"message_id": b"id", "v": 3}, events.PART, args)
    call._rpc.socket.send_multipart([b"", part])


@pytest.mark.parametrize(
    "args",
    [(), (0, 2, "text"), (1, 9, b"a"), (0, 1, b"ab"), (0, 5 << 20, b"a"), (0, 2, b"\xc1\xc1")],
)
def test_invalid_message_part_is_dropped(server, args):
    with connect(server.address) as call:
        send_part(call, *args)
        assert call("echo", 1) == 1
        assert not server._assemblies


def test_partial_message_of_a_silent_caller_is_dropped(server, monkeypatch):
    with connect(server.address) as gone, connect(server.address) as call:
        send_part(gone, 0, 9, b"a")
        yield_until(lambda: server._assemblies, "the part")
        monkeypatch.setattr(rpc, "SILENCE_S", 0.0)
        call("echo", 1)
        assert not server._assemblies
