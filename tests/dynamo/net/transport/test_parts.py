"""Large calls and answers travel in parts: a slow link is no silence, and a dead one is."""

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


@given(st.integers(1, 10 << 20), st.integers(-1, 1 << 20))
def test_the_parts_of_a_message_are_few_and_make_it_whole(size_bytes, part_bytes):
    message, assembly = (LARGE * 10)[:size_bytes], parts.Assembly()
    *unfinished, whole = (assembly.add(*part) for part in parts.cut(message, part_bytes))
    assert whole == message
    assert not any(unfinished) and len(unfinished) < parts.MAX_PARTS


@pytest.mark.slow
def test_a_call_outlasts_its_timeout_in_both_directions(server):
    with Tunnel(server.address, len(LARGE) / 1.5) as tunnel, connect(tunnel.address) as call:
        assert call("echo", LARGE, timeout_s=1.0) == LARGE
        assert call.pace.bytes_in(1.0) < len(LARGE)


def test_a_link_that_dies_in_the_middle_is_silent(server):
    with (
        Tunnel(server.address, 1e6) as tunnel,
        connect(tunnel.address, on_progress=tunnel.is_open.clear) as call,
        pytest.raises(zerorpc.TimeoutExpired),
    ):
        call("echo", LARGE, timeout_s=0.5)


def test_a_link_that_is_known_to_be_fast_has_no_parts(server):
    seen = []
    with connect(server.address, lambda: seen.append("part")) as call:
        call.pace.took(0.01, size_bytes=8 << 20)
        assert call("echo", LARGE) == LARGE
    assert not seen


def test_large_calls_at_the_same_time_do_not_mix(server):
    values = [bytes([number]) + LARGE for number in range(4)]
    with connect(server.address) as call:
        calls = [gevent.spawn(call, "echo", value) for value in values]
        assert [one.get() for one in calls] == values


def test_a_call_in_parts_has_the_same_limit(server):
    with connect(server.address) as call, pytest.raises(zerorpc.RemoteError, match="TooLarge"):
        call("echo", LARGE * 3)


def send_part(call, *args):
    part = events.encode({"message_id": b"id", "v": 3}, events.PART, args)
    call._rpc.socket.send_multipart([b"", part])


@pytest.mark.parametrize(
    "args",
    [(), (0, 2, "text"), (1, 9, b"a"), (0, 1, b"ab"), (0, 5 << 20, b"a"), (0, 2, b"\xc1\xc1")],
)
def test_an_invalid_part_is_dropped(server, args):
    with connect(server.address) as call:
        send_part(call, *args)
        assert call("echo", 1) == 1
        assert not server._assemblies


def test_the_parts_of_a_caller_that_is_gone_are_dropped(server, monkeypatch):
    with connect(server.address) as gone, connect(server.address) as call:
        send_part(gone, 0, 9, b"a")
        yield_until(lambda: server._assemblies, "the part")
        monkeypatch.setattr(rpc, "SILENCE_S", 0.0)
        call("echo", 1)
        assert not server._assemblies
