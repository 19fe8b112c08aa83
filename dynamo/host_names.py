"""Resolves host names, each in its own thread.

ZeroMQ would resolve names in the single I/O thread of all sockets, and gevent in the thread
pool that also commits to disk. One slow lookup would stall everything else there, so both
libraries are given only IP addresses. All connections of a process share the lookup of a name.
"""

import math
import os
import socket
import threading
import time
from collections.abc import Iterable
from concurrent.futures import Future, wait

import dynamo.addresses as addresses

BACKOFF_S = (0.1, 2.0)
"""The initial and the maximum time to cache a failed lookup. It doubles with each failure."""
FORK_WAIT_S = 1.0
"""The age up to which a lookup delays a fork. An older lookup is merely waiting for the network."""


class _Lookup:
    """One query to the system's resolver. `before` is the previous lookup of the same name."""

    def __init__(self, host: str, before: "_Lookup | None") -> None:
        first_s, max_s = BACKOFF_S
        self.ip: Future[str] = Future()
        self.problem: str = f"the lookup of the name {host} has no answer yet"
        self.expires_at = math.inf
        self._backoff_s: float = first_s
        if before and before.problem:
            self.problem = before.problem
            self._backoff_s = min(2 * before._backoff_s, max_s)
        try:
            threading.Thread(target=self._run, args=[host], name="lookup", daemon=True).start()
        except RuntimeError:  # the process is exiting, or can have no further thread
            self._run(host)

    def _run(self, host: str) -> None:
        with _forking:
            began_at = _running[self.ip] = time.monotonic()
        try:
            ip = str(socket.getaddrinfo(host, None, socket.AF_INET, socket.SOCK_STREAM)[0][4][0])
        except (OSError, UnicodeError) as error:
            reason = getattr(error, "strerror", None) or error
            self.problem = f"the name {host} can't be resolved ({reason})"
            ip = ""
            kept_s = self._backoff_s
        else:
            self.problem = ""
            # Cache the answer for as long as it took, for callers that timed out and will retry.
            kept_s = time.monotonic() - began_at
        self.expires_at = time.monotonic() + kept_s
        _running.pop(self.ip, None)
        self.ip.set_result(ip)


_lookups: dict[str, _Lookup] = {}
"""The latest lookup of each host name. It needs no lock: a race only repeats a lookup."""
_running: dict[Future[str], float] = {}
"""The start time of each unfinished lookup."""
_forking = threading.RLock()
"""Held during a fork, so that no lookup starts."""


def _before_fork() -> None:
    """Wait for the unfinished lookups.

    `getaddrinfo` takes locks. A child that inherited a held lock could never resolve a name.
    """
    _forking.acquire()
    for ip, began_at in _running.copy().items():
        wait([ip], max(began_at + FORK_WAIT_S - time.monotonic(), 0.0))


def _reset_in_child() -> None:
    _lookups.clear()
    _running.clear()
    _forking.release()


os.register_at_fork(
    before=_before_fork, after_in_parent=_forking.release, after_in_child=_reset_in_child
)


def look_up(address: str) -> Future[str]:
    """Resolve the host in "host:port", and return a future of its IP address.

    If the lookup fails, the result is "", and `problems` returns the reason.

    >>> look_up("[::1]:7401").result()
    '::1'
    """
    host = addresses.host_of(address)
    if addresses.ip_of(host):
        known: Future[str] = Future()
        known.set_result(host)
        return known
    lookup = _lookups.get(host)
    if lookup is None or lookup.expires_at <= time.monotonic():
        lookup = _lookups[host] = _Lookup(host, lookup)
    return lookup.ip


def problems(among: Iterable[str]) -> str:
    """Describe the failed or unanswered lookups among these addresses, or return ""."""
    lookups = map(_lookups.get, dict.fromkeys(map(addresses.host_of, among)))
    reasons = ", ".join(lookup.problem for lookup in lookups if lookup and lookup.problem)
    return reasons and f"{reasons}: check the spelling, and DNS or /etc/hosts on this machine"
