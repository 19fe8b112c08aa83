"""A standby forwards the calls of clients and workers that can't reach the leading master.

A network need not be transitive: a caller may reach a standby but not the leader, while the standby
reaches both. Reports are opaque here; the leader handles them like direct ones.
"""

from typing import Any

import zerorpc

from dynamo import release
from dynamo.errors import DynamoError, Unreachable
from dynamo.net.transport.access import Caller
from dynamo.net.transport.connection import Connection, ConnectionLost, on_connection
from dynamo.net.transport.sockets import shared

TIMEOUT_S = 1.2
"""The timeout for a forwarded report. It must be longer than the leader holds a report (0.5 s),
and shorter than the worker waits (1.5 s)."""
MAX_TIMEOUT_S = 300.0
"""The cap on a forwarded call's timeout, which is longer than any client call needs."""


def forward(
    leader: str, who: Caller, method: str, args: list[Any], timeout_s: float
) -> dict[str, Any]:
    """Call the master at the address `leader` on behalf of `who`.

    Returns {"result": value}, {"error": [name, message]}, {"unanswered": "timeout"}, or
    {"unanswered": "end"} if the connection was lost.
    """

    def call(connection: Connection) -> Any:
        arguments = who.name, str(who.role), method, args
        return connection("call_for", *arguments, protocols=release.SERVER_TO_MASTER)

    try:
        return {"result": on_connection(leader, min(MAX_TIMEOUT_S, timeout_s), shared(), call)}
    except zerorpc.RemoteError as error:
        return {"error": [error.name, error.msg]}
    except zerorpc.TimeoutExpired:
        return {"unanswered": "timeout"}
    except Unreachable:
        return {"unanswered": "end"}


class ReportForwarder:
    """Forwards workers' reports from a standby to the leader. Not thread-safe."""

    def __init__(self) -> None:
        self._client: Connection | None = None
        self._address = ""

    def report(self, leader: str, report: bytes) -> bytes:
        """Send a report to the address `leader` and return the reply, or raise `Unreachable`."""
        client = self._connected(leader)
        try:
            reply: bytes = client("report", report, protocols=release.SERVER_TO_MASTER)
        except (ConnectionLost, zerorpc.TimeoutExpired):
            if client is self._client:
                self.close()  # a client that timed out once may stay wedged
            raise Unreachable(f"the leading master at {leader} does not answer") from None
        except zerorpc.RemoteError as error:
            if error.name == "NotLeader" and client is self._client:
                self.close()  # reconnect, in case the leader's host name has a new address
            raise DynamoError(f"the leading master rejected it: {error.msg}") from None
        return reply

    def close(self) -> None:
        if self._client is not None:
            self._client.close()
            self._client = None

    def _connected(self, address: str) -> Connection:
        if self._client is None or address != self._address:
            self.close()
            self._client = Connection(address, TIMEOUT_S, shared())
            self._address = address
        return self._client
