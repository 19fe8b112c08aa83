"""Direct access to the TCP connections beneath ZeroMQ, for operations that its API lacks."""

import math
import os
import select
import socket
import sys

PROBE_S = 60.0
"""The maximum interval between keepalive probes, because routers forget idle connections."""
KERNEL_TICK_S = 0.01
"""The maximum error of `quiet_s`."""

_LAST_DATA_RECEIVED = slice(52, 56)
"""The position of `tcpi_last_data_recv`, in milliseconds, in Linux's `struct tcp_info`."""
_BYTES_ACKED = slice(120, 128)
_BYTES_RECEIVED = slice(128, 136)


def duplicate(fd: int) -> socket.socket:
    """Return a socket with a duplicate of `fd`, or raise `OSError` if `fd` is not a socket.

    The connection stays open until both descriptors are closed.
    """
    copy = os.dup(fd)
    try:
        return socket.socket(fileno=copy)
    except OSError:
        os.close(copy)
        raise


def ends_of(fd: int) -> tuple[object, object] | None:
    """Return the local and remote address of the connection `fd`, or None if it is not connected.

    The pair identifies a connection better than `fd`, which is reused as soon as it is closed.
    """
    try:
        with duplicate(fd) as connection:
            return connection.getsockname(), connection.getpeername()
    except OSError:
        return None


def quiet_s(fd: int) -> float:
    """Return how long ago the connection `fd` last received data, or infinity if that is unknown.

    Only Linux tells, and only for TCP connections.
    """
    field = _info(fd)[_LAST_DATA_RECEIVED]
    return int.from_bytes(field, sys.byteorder) / 1000 if field else math.inf


def moved_bytes(fd: int) -> int:
    """Return how many bytes the connection `fd` has carried both ways, or 0 if unknown."""
    info = _info(fd)
    return sum(int.from_bytes(info[at], sys.byteorder) for at in (_BYTES_ACKED, _BYTES_RECEIVED))


def _info(fd: int) -> bytes:
    """Return the start of the connection's `struct tcp_info`, or b"" if it has none."""
    if sys.platform != "linux":
        return b""
    try:
        with duplicate(fd) as connection:
            return connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _BYTES_RECEIVED.stop)
    except OSError:
        return b""


def keep_alive(connection: socket.socket, timeout_s: float) -> None:
    """Enable TCP keepalive, closing the connection if the peer is silent for `timeout_s`.

    A paused process keeps its connection, because its kernel answers the probes.
    """
    probe_s = max(1, int(min(timeout_s / 5, PROBE_S)))
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in (
        ("TCP_KEEPIDLE", probe_s),
        ("TCP_KEEPALIVE", probe_s),  # macOS's name for TCP_KEEPIDLE
        ("TCP_KEEPINTVL", probe_s),
        ("TCP_KEEPCNT", min(timeout_s / probe_s, 127)),
        ("TCP_USER_TIMEOUT", min(timeout_s * 1000, 2**31 - 1)),
    ):
        if hasattr(socket, name):
            connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), int(value))


def is_open(connection: socket.socket) -> bool:
    """Return False once the peer has closed the connection or keepalive probes have failed.

    Nothing is read from the socket, because its data belongs to ZeroMQ.
    """
    poll = select.poll()
    poll.register(connection, select.POLLIN | getattr(select, "POLLRDHUP", 0))
    return all(events == select.POLLIN for _, events in poll.poll(0))
