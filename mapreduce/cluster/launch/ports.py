"""Finds free ports of this machine, and keeps other users of this module from getting them too.

A server binds its port some time after it was found free, and again after each restart. In between,
connections can't take it, because the system gives them higher ports. Other processes that call
`free_ports` can't either: ports come in blocks, and a process locks its blocks until it ends. The
lock is a bound UDP socket, which needs no file and ends with its process.
"""

import atexit
import contextlib
import secrets
import socket
import threading

from dynamo.errors import RequestError

HOST = "127.0.0.1"
PORTS = range(10_000, 32_000)
BLOCK = 50
"""Ports in a block. The lock of block n is the UDP port `PORTS.stop + n`."""
TRIES = 1000

_mutex = threading.Lock()
_unused = range(0)
"""The ports that this process has locked and not given out yet."""


def free_ports(count: int) -> list[int]:
    """Consecutive ports of 127.0.0.1, free for TCP and UDP. No other call returns them while this
    process lives. Raises `RequestError` if there are none."""
    global _unused
    with _mutex:
        for _ in range(TRIES):
            with contextlib.suppress(OSError):
                if len(_unused) < count:
                    _unused = _lock_blocks(count)
                ports, _unused = _unused[:count], _unused[count:]
                _check_free(ports)
                return list(ports)
    raise RequestError(
        f"found no {count} consecutive free ports from {PORTS[0]} to {PORTS[-1]} on {HOST}; "
        "check that the loopback interface is up, or stop servers that you don't need"
    )


def _lock_blocks(count: int) -> range:
    """Lock at least `count` ports, at a random place: a stopped cluster may have the first ones.
    Raises OSError if one of their blocks is locked already."""
    first = secrets.randbelow(len(PORTS) - count + 1)
    blocks = range(first // BLOCK, (first + count - 1) // BLOCK + 1)
    with contextlib.ExitStack() as locks:
        for block in blocks:
            lock = locks.enter_context(socket.socket(type=socket.SOCK_DGRAM))
            lock.bind((HOST, PORTS.stop + block))
        atexit.register(locks.pop_all().close)
    return PORTS[first : blocks.stop * BLOCK]


def _check_free(ports: range) -> None:
    for port in ports:
        for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
            with socket.socket(type=kind) as probe:
                probe.bind((HOST, port))
