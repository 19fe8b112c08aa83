"""A fake DNS resolver that knows only the names that a test adds."""

import socket
import threading
from collections import Counter

import pytest

from dynamo import addresses, host_names
from tests.support.waiting import DEADLINE_S


class Resolver:
    """A fake `getaddrinfo`. Lookups of names that start with "slow" wait for `may_answer`."""

    def __init__(self):
        self.ips = {}
        self.asked = Counter()
        self.may_answer = threading.Event()

    def __call__(self, host, port, *options, **named):
        self.asked[host] += 1
        if host.startswith("slow"):
            self.may_answer.wait(2 * DEADLINE_S)
        if not addresses.ip_of(ip := self.ips.get(host, host)):
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (ip, port or 0))]


@pytest.fixture
def resolver(monkeypatch):
    monkeypatch.setattr(socket, "getaddrinfo", resolver := Resolver())
    monkeypatch.setattr(host_names, "_lookups", {})
    yield resolver
    resolver.may_answer.set()
