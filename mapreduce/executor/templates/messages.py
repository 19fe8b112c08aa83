"""The messages between an executor and a template, each one packet on a Unix socket.

executor -> template    `Request`, with four file descriptors: the fork's socket for tasks, its
                        pipe from the executor, its pipe for output, and a status socket
fork     -> executor    its process id, on the status socket
template -> executor    its `Ending`, on the status socket, when its descendants are killed too
"""

import msgspec

DESCRIPTORS = 4
PACKET_BYTES = 128 << 10
"""The maximum size of a message."""


class Request(msgspec.Struct, frozen=True):
    """Asks a template process to import these modules, and then fork."""

    imports: frozenset[str]
    scratch: str
    """The fork's scratch folder."""
    thread_counts: dict[str, str]
    """The environment variables to set before the imports."""
