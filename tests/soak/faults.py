"""The schedule of server faults. The same seed always produces the same schedule."""

from collections.abc import Iterator, Sequence
from random import Random
from typing import Literal, NamedTuple

from mapreduce.cluster.launch.cluster_processes import Server

Kind = Literal["kill", "restart", "stop"]
"""The kinds of faults: SIGKILL and restart, clean shutdown and restart, or SIGSTOP and SIGCONT."""
PAUSE_S = 20.0
"""The average time between two faults."""
AWAY_S: dict[Kind, float] = {"kill": 4.0, "restart": 4.0, "stop": 12.0}
"""A server's maximum downtime for each kind of fault."""


class Fault(NamedTuple):
    pause_s: float
    """The delay before this fault is injected."""
    kind: Kind
    server: Server
    away_s: float


def schedule(seed: int, servers: Sequence[Server], kept: set[str]) -> Iterator[Fault]:
    """Yield faults forever, for one server at a time. Servers in `kept` are only paused."""
    random = Random(seed)
    mortal = [server for server in servers if server.name not in kept]
    while True:
        pause_s = random.uniform(0.5, 1.5) * PAUSE_S
        kind = random.choice(("kill", "restart", "stop", "stop"))
        server = random.choice(servers if kind == "stop" else mortal)
        yield Fault(pause_s, kind, server, random.uniform(0.0, AWAY_S[kind]))
