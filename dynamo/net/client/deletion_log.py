"""Asks the nodes to log a recursive delete. No key is written, so this works on full disks."""

import getpass
import socket
from collections.abc import Iterable
from contextlib import suppress

import zerorpc

from dynamo.errors import DynamoError
from dynamo.net.transport.connection import on_connection
from dynamo.net.transport.probe import in_parallel
from dynamo.net.transport.sockets import SocketContext

TIMEOUT_S = 2.0


def tell_nodes(
    addresses: Iterable[str],
    context: SocketContext,
    path: str,
    files: int,
    size_bytes: int,
    purge: bool,
) -> bool:
    """Ask all nodes to log the delete, and return whether any did.

    This must run in the hub thread that owns `context`.
    """
    user = "?"
    with suppress(KeyError, OSError):  # a user id without a name
        user = getpass.getuser()
    arguments = path, files, size_bytes, purge, f"{user}@{socket.gethostname()}"

    def tell(address: str) -> bool:
        try:
            on_connection(address, TIMEOUT_S, context, lambda call: call("log_delete", *arguments))
        except (DynamoError, zerorpc.TimeoutExpired, zerorpc.RemoteError):
            return False
        return True

    return any(in_parallel(tell, addresses))
