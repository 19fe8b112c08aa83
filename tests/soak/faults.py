"""What happens to the servers and when; a seed draws the same every time."""

from collections.abc import Iterator, Sequence
from random import Random
from typing import Literal, NamedTuple

from mapreduce.cluster.launch.cluster_processes import Server

Kind = Literal["kill", "restart", "stop"]
"""kill -9 and a new start; an orderly end and a new start; SIGSTOP and SIGCONT."""
PAUSE_S = 20.0
"""Between two faults, on the average."""
AWAY_S: dict[Kind, float] = {"kill": 4.0, "restart": 4.0, "stop": 12.0}
"""How long a server is away at most."""


class Fault(NamedTuple):
    pause_s: float
    """How long nothing happens before it."""
    kind: Kind
    server: Server
    away_s: float


def schedule(seed: int, servers: Sequence[Server], kept: set[str]) -> Iterator[Fault]:
    """Faults without end, one server at a time; those `kept` are stopped and never killed."""
    random = Random(seed)
    mortal = [server for server in servers if server.name not in kept]
    while True:
        pause_s = random.uniform(0.5, 1.5) * PAUSE_S
        kind = random.choice(("kill", "restart", "stop", "stop"))
        server = random.choice(servers if kind == "stop" else mortal)
        yield Fault(pause_s, kind, server, random.uniform(0.0, AWAY_S[kind]))
