"""How the master learns which client connection has closed."""

import gevent

from dynamo.net.transport.access import connection
from dynamo.net.transport.connection import Connection
from dynamo.net.transport.rpc import Server
from dynamo.net.transport.sockets import shared
from mapreduce.cluster.launch.ports import free_ports
from mapreduce.cluster.master.calls.departures import Departures
from tests.support.waiting import DEADLINE_S


class Master:
    def connection(self) -> int:
        return connection.get()


def test_closed_connection_is_reported_with_the_same_id_as_its_calls():
    address = f"127.0.0.1:{free_ports(1)[0]}"
    server = Server(Master(), 1 << 20)
    server.listen(address)
    serving = gevent.spawn(server.run)
    closed: list[int] = []
    departures = Departures(server._socket, shared(), closed.append)
    stays, goes = (Connection(address, 10.0, shared()) for _ in range(2))
    try:
        numbers = stays("connection"), goes("connection")
        goes.close()
        with gevent.Timeout(DEADLINE_S):
            while not closed:
                gevent.sleep(0.01)
        assert closed == [numbers[1]] != [numbers[0]]
        assert stays("connection") == numbers[0]
    finally:
        stays.close()
        departures.close()
        serving.kill()
        server.close()
