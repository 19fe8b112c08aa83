"""A connection whose server is gone does not disturb the others."""

import socket
from contextlib import closing

import pytest
from zmq import RECONNECT_IVL

from dynamo.net.transport.connection import Connection, ConnectionLost
from dynamo.net.transport.sockets import SocketContext
from mapreduce.cluster.launch.ports import free_ports
from tests.support.waiting import DEADLINE_S

QUEUED_EVENTS = 2000
"""What a monitor of ZeroMQ holds by default: five minutes of attempts to connect again."""


class Hasty(SocketContext):
    """Its sockets connect again after a millisecond."""

    def socket(self, kind):
        made = super().socket(kind)
        made.setsockopt(RECONNECT_IVL, 1)
        return made


@pytest.mark.slow
def test_an_idle_connection_that_was_lost_long_ago_does_not_block_zeromq():
    [port] = free_ports(1)
    with socket.create_server(("127.0.0.1", port)) as server, Hasty(None) as context:
        server.settimeout(DEADLINE_S)
        with closing(Connection(f"127.0.0.1:{port}", DEADLINE_S, context)) as connection:
            for _ in range(QUEUED_EVENTS + 1):
                server.accept()[0].close()
            with pytest.raises(ConnectionLost):
                connection("status")
