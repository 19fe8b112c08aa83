"""The TCP connections below ZeroMQ's sockets, for what ZeroMQ has no call."""

import os
import select
import socket

PROBE_S = 60.0
"""The longest time between two keepalive probes: routers forget connections that are idle."""


def duplicate(fd: int) -> socket.socket:
    """A second handle of the connection `fd`, which stays open until both are closed. Raises
    `OSError` if `fd` is no socket."""
    copy = os.dup(fd)
    try:
        return socket.socket(fileno=copy)
    except OSError:
        os.close(copy)
        raise


def ends_of(fd: int) -> tuple[object, object] | None:
    """The two addresses of the connection `fd`; None if it is none. Unlike `fd`, they are not
    reused as soon as it is closed."""
    try:
        with duplicate(fd) as connection:
            return connection.getsockname(), connection.getpeername()
    except OSError:
        return None


def keep_alive(connection: socket.socket, timeout_s: float) -> None:
    """Have the kernel probe the other machine, and end the connection when that has not answered
    for `timeout_s`. A kernel answers for its stopped processes too."""
    probe_s = max(1, int(min(timeout_s / 5, PROBE_S)))
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in (
        ("TCP_KEEPIDLE", probe_s),
        ("TCP_KEEPALIVE", probe_s),  # the same on macOS
        ("TCP_KEEPINTVL", probe_s),
        ("TCP_KEEPCNT", min(timeout_s / probe_s, 127)),
        ("TCP_USER_TIMEOUT", min(timeout_s * 1000, 2**31 - 1)),
    ):
        if hasattr(socket, name):
            connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), int(value))


def is_open(connection: socket.socket) -> bool:
    """False once the other side has closed the connection, or the probes have failed. It reads
    nothing, as the data is ZeroMQ's."""
    poll = select.poll()
    poll.register(connection, select.POLLIN | getattr(select, "POLLRDHUP", 0))
    return all(events == select.POLLIN for _, events in poll.poll(0))
