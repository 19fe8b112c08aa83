"""Tests that a connection to a dead server does not block other connections."""

import socket
from contextlib import closing

import pytest
from zmq import RECONNECT_IVL

from dynamo.net.transport.connection import Connection, ConnectionLost
from dynamo.net.transport.sockets import SocketContext
from mapreduce.cluster.launch.ports import free_ports
from tests.support.waiting import DEADLINE_S

QUEUED_EVENTS = 2000
"""The default capacity of a ZeroMQ monitor, which five minutes of reconnecting would fill."""


class FastReconnectContext(SocketContext):
    """A context whose sockets reconnect after one millisecond."""

    def socket(self, kind):
        made = super().socket(kind)
        made.setsockopt(RECONNECT_IVL, 1)
        return made


@pytest.mark.slow
def test_an_idle_connection_that_was_lost_long_ago_does_not_block_zeromq():
    [port] = free_ports(1)
    with socket.create_server(("127.0.0.1", port)) as server, FastReconnectContext(None) as context:
        server.settimeout(DEADLINE_S)
        with closing(Connection(f"127.0.0.1:{port}", DEADLINE_S, context)) as connection:
            for _ in range(QUEUED_EVENTS + 1):
                server.accept()[0].close()
            with pytest.raises(ConnectionLost):
                connection("status")
