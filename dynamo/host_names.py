"""Looks up the names of hosts, each in a thread of its own.

ZeroMQ would do it in the one thread that moves the messages of all sockets, and gevent in the pool
that also commits to the disk. There one slow name would stop everything else, so both get only IP
addresses. All connections of a process share the lookup of a name.
"""

import math
import os
import socket
import threading
import time
from collections.abc import Iterable
from concurrent.futures import Future

import dynamo.addresses as addresses

BACKOFF_S = (0.1, 2.0)
"""First and longest time for which a failure is remembered; it doubles each time."""


class _Lookup:
    """One question to the system's resolver."""

    def __init__(self, host: str, before: "_Lookup | None") -> None:
        first_s, longest_s = BACKOFF_S
        self.ip: Future[str] = Future()
        self.problem: str = f"the lookup of the name {host} has no answer yet"
        self.expires_at = math.inf
        self._backoff_s: float = first_s
        if before and before.problem:
            self.problem = before.problem
            self._backoff_s = min(2 * before._backoff_s, longest_s)
        try:
            threading.Thread(target=self._run, args=[host], name="lookup", daemon=True).start()
        except RuntimeError:  # the process is exiting, or can have no further thread
            self._run(host)

    def _run(self, host: str) -> None:
        began_at = time.monotonic()
        try:
            ip = str(socket.getaddrinfo(host, None, socket.AF_INET, socket.SOCK_STREAM)[0][4][0])
        except (OSError, UnicodeError) as error:
            reason = getattr(error, "strerror", None) or error
            self.problem = f"the name {host} can't be resolved ({reason})"
            ip, kept_s = "", self._backoff_s
        else:  # a slow answer stays for callers that have given up on it, and will try again
            self.problem, kept_s = "", time.monotonic() - began_at
        self.expires_at = time.monotonic() + kept_s
        self.ip.set_result(ip)


_lookups: dict[str, _Lookup] = {}
"""The latest one for each name. Threads that race only ask twice."""
os.register_at_fork(after_in_child=_lookups.clear)


def look_up(address: str) -> Future[str]:
    """The IP address of the host in "host:port"; "" if it has none, and `problems` says why.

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
    """Which of these addresses had no IP address at their latest lookup, and why; or ""."""
    lookups = map(_lookups.get, dict.fromkeys(map(addresses.host_of, among)))
    found = ", ".join(one.problem for one in lookups if one and one.problem)
    return found and f"{found}: check the spelling, and DNS or /etc/hosts on this machine"
