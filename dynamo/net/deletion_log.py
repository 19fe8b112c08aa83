"""Has the nodes log a recursive delete. It is a plain call, so it works on full disks too."""

import getpass
import socket
from contextlib import suppress

import gevent
import zerorpc

from dynamo.config import ClusterConfig
from dynamo.errors import DynamoError
from dynamo.net.client.inspect import in_hub
from dynamo.net.identity import Identity
from dynamo.net.transport.connection import on_connection
from dynamo.net.transport.sockets import SocketContext

TIMEOUT_S = 2.0


def log_deletion(
    config: ClusterConfig, path: str, files: int, size_bytes: int, purge: bool
) -> bool:
    """True if a node has logged that this user is about to delete the folder `path`."""
    user = "?"
    with suppress(KeyError, OSError):  # a user id without a name
        user = getpass.getuser()
    arguments = path, files, size_bytes, purge, f"{user}@{socket.gethostname()}"

    def tell(address: str, context: SocketContext) -> bool:
        try:
            on_connection(address, TIMEOUT_S, context, lambda call: call("log_delete", *arguments))
        except (DynamoError, zerorpc.TimeoutExpired, zerorpc.RemoteError):
            return False
        return True

    def tell_all(context: SocketContext) -> bool:
        context.cluster = Identity(config.required_name)
        calls = [gevent.spawn(tell, one, context) for one in config.node_addresses.values()]
        return True in [call.get() for call in calls]

    return in_hub(tell_all)
