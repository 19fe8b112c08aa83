"""A standby forwards the calls of clients that can't reach the leading master."""

from typing import Any

import zerorpc

from dynamo.errors import Unreachable
from dynamo.net.transport.access import Caller
from dynamo.net.transport.connection import Connection, on_connection
from dynamo.net.transport.sockets import shared

LONGEST_S = 300.0
"""Longer than any call of a client may take."""


def forward(
    leader: str, who: Caller, method: str, args: list[Any], timeout_s: float
) -> dict[str, Any]:
    """Call the master at `leader` in the name of `who`. The dict has its "result", or the name and
    text of its "error", or says that the call is "unanswered", because of a "timeout" or the "end"
    of the connection."""

    def call(connection: Connection) -> Any:
        return connection("call_for", who.name, str(who.role), method, args)

    try:
        return {"result": on_connection(leader, min(LONGEST_S, timeout_s), shared(), call)}
    except zerorpc.RemoteError as error:
        return {"error": [error.name, error.msg]}
    except zerorpc.TimeoutExpired:
        return {"unanswered": "timeout"}
    except Unreachable:
        return {"unanswered": "end"}
