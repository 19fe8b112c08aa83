"""Which member runs which server: a node for each host, a worker for each member, one master.

There is one replica, because by default Slurm ends a job that loses a host.
"""

import itertools
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

MASTER = "m1"
SERVER_BYTES = 256 << 20
"""Memory that is left to each server, and to the command."""


class Card(NamedTuple):
    """What a member offers."""

    addresses: Mapping[str, str]
    """Of its nodes, and of the master, by name."""
    data: str
    """The folder for their data."""


class Layout:
    """`hosts` has the host of each member. A kept store has its `node_count` from its first start.

    >>> Layout(["a", "a", "b"]).ranks, Layout(["a", "a", "b"], 3).ranks
    ({'n0': 0, 'n1': 2}, {'n0': 0, 'n1': 2, 'n2': 0})
    """

    def __init__(self, hosts: Sequence[str], node_count: int = 0) -> None:
        self._hosts = hosts
        firsts = [hosts.index(host) for host in dict.fromkeys(hosts)]
        names = (f"n{number}" for number in range(node_count or len(firsts)))
        self.ranks = dict(zip(names, itertools.cycle(firsts)))
        """The member that runs each node."""

    def servers_of(self, rank: int) -> list[str]:
        """A member's nodes, and the master."""
        return [name for name, own in {**self.ranks, MASTER: 0}.items() if own == rank]

    def worker_of(self, rank: int) -> str:
        return f"{self._hosts[rank].partition('.')[0][:40]}-{rank}"

    def config(self, cards: Sequence[Card], cache_mb: int | None) -> str:
        """cluster.ini without workers. With `cache_mb` the data must outlast the allocation."""
        partitions = max(64, 4 << len(self.ranks).bit_length())
        text = f"[cluster]\nkeys = keys\ndata = {cards[0].data}\n"
        text += f"replicas = 1\npartitions = {partitions}\n"
        text += "fsync = no\n" if cache_mb is None else f"cache_mb = {cache_mb}\n"
        text += f"[master {MASTER}]\naddress = {cards[0].addresses[MASTER]}\nhost = n0\n"
        for name, rank in self.ranks.items():  # a node stores its `host`, so that must not change
            text += f"[node {name}]\naddress = {cards[rank].addresses[name]}\nhost = {name}\n"
            text += f"data = {Path(cards[rank].data, name)}\n"
        return text

    def worker_section(self, rank: int) -> str:
        """Each worker sees only its own section, and so takes all that its member offers."""
        name, host = self.worker_of(rank), self._hosts[rank]
        near = [node for node, own in self.ranks.items() if self._hosts[own] == host]
        place = f"node = {near[0]}" if near else f"node = n0\nhost = {name}"
        return f"[worker {name}]\n{place}\n"

    def reserved_bytes(self, rank: int) -> int:
        """For a member's servers, its worker and the command."""
        return (len(self.servers_of(rank)) + 1 + (rank == 0)) * SERVER_BYTES
