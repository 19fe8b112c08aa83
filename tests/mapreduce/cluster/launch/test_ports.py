"""`free_ports` never returns a port twice, even across processes and before the port is bound."""

import socket
import subprocess
import sys

import pytest

from dynamo.errors import RequestError
from mapreduce.cluster.launch import ports
from mapreduce.cluster.launch.ports import free_ports

ANOTHER_PROCESS = """
import secrets, sys
from mapreduce.cluster.launch import ports
draw, first = secrets.randbelow, [ports.PORTS.index(int(sys.argv[1]))]
secrets.randbelow = lambda bound: first.pop() if first else draw(bound)
print(*ports.free_ports(1))
"""


def test_free_ports_are_consecutive_and_never_repeated() -> None:
    counts = [0, 1, 7, 2 * ports.BLOCK + 1, 3]
    given = [free_ports(count) for count in counts]
    assert [len(some) for some in given] == counts
    assert all(some == list(range(some[0], some[-1] + 1)) for some in given[1:])
    assert len(set().union(*given)) == sum(counts)


@pytest.mark.slow
def test_reserved_port_is_not_given_to_another_process() -> None:
    [ours] = free_ports(1)
    theirs = subprocess.check_output([sys.executable, "-c", ANOTHER_PROCESS, str(ours)])
    assert int(theirs) != ours


@pytest.mark.parametrize("kind", [socket.SOCK_STREAM, socket.SOCK_DGRAM])
def test_free_ports_skips_a_port_that_is_already_bound(kind, monkeypatch) -> None:
    taken, following = free_ports(2)
    monkeypatch.setattr(ports, "_unused", range(taken, following + 1))
    with socket.socket(type=kind) as other:
        other.bind((ports.HOST, taken))
        assert free_ports(1) == [following]


def test_free_ports_fails_if_every_port_block_it_tries_is_locked(monkeypatch) -> None:
    [ours] = free_ports(1)
    monkeypatch.setattr(ports, "_unused", range(0))
    monkeypatch.setattr(ports.secrets, "randbelow", lambda bound: ports.PORTS.index(ours))
    with pytest.raises(RequestError, match="found no 1 consecutive free ports from 10000 to 31999"):
        free_ports(1)
