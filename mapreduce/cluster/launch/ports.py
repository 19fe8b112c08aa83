"""Finds free local ports, and reserves them against other processes that use this module.

A server binds its port some time after it was found free, and again after each restart. Outgoing
connections can't take the port in between, because the system assigns them higher ports. Other
callers of `free_ports` can't either, because each process locks blocks of ports until it exits.
The lock is a bound UDP socket, which needs no file and is released when its process exits.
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
"""The number of ports that are locked together. Block n's lock is the UDP port `PORTS.stop + n`."""
TRIES = 1000

_mutex = threading.Lock()
_unused = range(0)
"""The ports that this process has locked and not given out yet."""


def free_ports(count: int) -> list[int]:
    """Return `count` consecutive ports of 127.0.0.1 that are free for both TCP and UDP.

    No other call returns the same ports while this process lives. Raise `RequestError` if no
    such ports can be found.
    """
    global _unused
    with _mutex:
        for _ in range(TRIES):
            with contextlib.suppress(OSError):
                if len(_unused) < count:
                    _unused = _lock_blocks(count)
                ports = _unused[:count]
                _unused = _unused[count:]
                _check_free(ports)
                return list(ports)
    raise RequestError(
        f"found no {count} consecutive free ports from {PORTS[0]} to {PORTS[-1]} on {HOST}; "
        "check that the loopback interface is up, or stop servers that you don't need"
    )


def _lock_blocks(count: int) -> range:
    """Lock and return at least `count` ports, or raise OSError if their blocks are taken."""
    # Start at a random port, because a fixed start would hand out the ports of stopped clusters.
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
