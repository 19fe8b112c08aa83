"""A standby forwards the reports of workers that can't reach the leading master.

A network need not be transitive: a worker may reach a standby but not the leader, while the standby
reaches both. Reports are opaque here; the leader handles them like direct ones.
"""

import zerorpc

from dynamo.errors import DynamoError, Unreachable
from dynamo.net.transport.connection import Connection, ConnectionLost
from dynamo.net.transport.sockets import shared

TIMEOUT_S = 1.2
"""Longer than the leader holds a report (0.5 s), and shorter than the worker waits (1.5 s)."""


class ReportForwarder:
    """Forwards for one master. Used in the hub. It connects on its first use."""

    def __init__(self) -> None:
        self._client: Connection | None = None
        self._address = ""

    def report(self, leader: str, report: bytes) -> bytes:
        """The reply of the master at `leader`. Raises `Unreachable` if it does not answer."""
        client = self._connected(leader)
        try:
            reply: bytes = client("report", report)
        except (ConnectionLost, zerorpc.TimeoutExpired):
            if client is self._client:
                self.close()  # a client that timed out once may stay wedged
            raise Unreachable(f"the leading master at {leader} does not answer") from None
        except zerorpc.RemoteError as error:
            raise DynamoError(f"the leading master rejected it: {error.msg}") from None
        return reply

    def close(self) -> None:
        if self._client is not None:
            self._client.close()
            self._client = None

    def _connected(self, address: str) -> Connection:
        if self._client is None or address != self._address:
            self.close()
            self._client, self._address = Connection(address, TIMEOUT_S, shared()), address
        return self._client
