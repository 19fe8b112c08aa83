"""Tests for how a node tells a paused client from a dead client by its connection.

`tests/integration/faults/test_collector.py` tests this with stopped processes.
"""

import socket
from contextlib import ExitStack, closing
from types import SimpleNamespace

import pytest

from dynamo.errors import Unreachable
from dynamo.net.client import Client
from dynamo.net.server import client_liveness as module
from dynamo.net.server.client_liveness import CONFIRM_S, QUIET_S, Witness
from mapreduce.cluster.launch.ports import free_ports
from tests.dynamo.net.conftest import addresses
from tests.integration.namespaces import Network, why_no_namespaces
from tests.support.waiting import DEADLINE_S, FOREVER_S, wait_until

DAY_S = 86_400


@pytest.fixture
def clock(monkeypatch):
    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now)
    monkeypatch.setattr(module, "time", clock)
    return clock


@pytest.fixture
def witness(clock):
    with closing(Witness(FOREVER_S)) as witness:
        yield witness


@pytest.fixture
def connect():
    """Yield a function that opens a connection and returns its client and node sockets."""
    with socket.create_server(("127.0.0.1", 0)) as listener, ExitStack() as stack:

        def connect():
            client = stack.enter_context(socket.create_connection(listener.getsockname()))
            return client, stack.enter_context(listener.accept()[0])

        yield connect


def call_twice(witness, client, number, connection):
    for _ in range(2):
        witness.heard(client, number, connection.fileno())


def test_silent_client_is_considered_paused_until_it_disconnects(witness, connect, clock):
    client, node = connect()
    call_twice(witness, "ann", 0, node)
    assert witness.stopped() == []
    node.close()  # ZeroMQ also closes the node's socket.
    client.sendall(b"nobody reads this")
    clock.now += 100 * CONFIRM_S
    assert witness.stopped() == ["ann"]
    client.close()
    wait_until(lambda: not witness.stopped(), "the end of the connection")


def test_client_that_reconnects_is_not_considered_paused(witness, connect, clock):
    call_twice(witness, "ann", 0, connect()[1])
    clock.now += 2 * QUIET_S
    call_twice(witness, "ann", 1, connect()[1])
    assert witness.stopped() == []


def test_one_call_is_not_enough_to_attribute_a_connection_to_a_client(witness, connect, clock):
    client, node = connect()
    witness.heard("ann", 0, node.fileno())
    with pytest.raises(ConnectionError):
        witness.heard("ann", 1, node.fileno())
    node.close()
    for silent_s in (QUIET_S + 1, CONFIRM_S + 1):
        clock.now = silent_s
        assert witness.stopped() == []
    client.settimeout(DEADLINE_S)
    assert client.recv(1) == b""


@pytest.mark.slow
def test_unplugged_client_is_considered_paused_until_keepalive_times_out(clock):
    if reason := why_no_namespaces():
        pytest.skip(reason)
    with Network(["node", "client"]) as network, ExitStack() as stack:
        with network.entered("node"):
            listener = stack.enter_context(socket.create_server((network.address("node"), 0)))
        patient, hasty = (stack.enter_context(closing(Witness(s))) for s in (DAY_S, 1.0))
        ends = {}
        for witness in (patient, hasty):
            with network.entered("client"):
                stack.enter_context(socket.create_connection(listener.getsockname()))
            ends[witness] = stack.enter_context(listener.accept()[0])
            call_twice(witness, "ann", 0, ends[witness])
        clock.now += 2 * QUIET_S
        assert hasty.stopped() == ["ann"]
        network.unplug("client")
        wait_until(lambda: not hasty.stopped(), "the probes to fail")
        assert patient.stopped() == ["ann"]
        assert ends[patient].getsockopt(socket.SOL_TCP, socket.TCP_USER_TIMEOUT) == 1000 * DAY_S


@pytest.mark.slow
def test_client_keeps_liveness_connections_only_while_needed(client):
    keepers, needs = client._router.presence._keepers, []
    for wait in (True, False, True):
        needs.append(True)
        client._stay_connected(lambda: bool(needs), wait=wait)
        if not wait:
            wait_until(lambda: len(keepers) == 3, "the connections")
        assert len(keepers) == 3
        wait_until(lambda: set(client._witnesses()) == client._sightings().witnesses, "their ids")
        needs.clear()
        wait_until(lambda: not len(keepers), "the end of the connections")
        assert client._witnesses() == ()


@pytest.mark.slow
def test_query_for_paused_clients_fails_while_a_node_is_unreachable(cluster):
    nodes = [*addresses(cluster), f"127.0.0.1:{free_ports(1)[0]}"]
    with Client(nodes) as client, pytest.raises(Unreachable, match="may know a stopped client"):
        client._sightings()
