"""Which member runs which server: nodes on each host, a worker for each member, one master.

There is one replica, because by default Slurm ends a job that loses a host.
"""

import itertools
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

MASTER = "m1"
SERVER_BYTES = 256 << 20
"""Memory that is left to each server, and to the command."""
CPUS_PER_NODE = 8
"""A node has one thread, which limits a shuffle: see the benchmark `cores`."""
MEMORY_PER_NODE_BYTES = 8 * SERVER_BYTES
"""So further nodes take at most an eighth of their host's memory."""
MOST_NODES = 32
"""Unless there are more hosts. Each task connects to each node."""


class Share(NamedTuple):
    """What a member has of its host."""

    host: str
    cpus: int
    memory_bytes: int


class Card(NamedTuple):
    """Where a member's servers are."""

    addresses: Mapping[str, str]
    """Of its nodes, and of the master, by name."""
    data: str
    """The folder for their data."""


class Layout:
    """`shares` are those of all members. A kept store has its `node_count` from its first start.

    >>> shares = [Share(host, cpus=8, memory_bytes=16 << 30) for host in "aab"]
    >>> Layout(shares).ranks, Layout(shares, 2).ranks
    ({'n0': 0, 'n1': 2, 'n2': 1}, {'n0': 0, 'n1': 2})
    """

    def __init__(self, shares: Sequence[Share], node_count: int = 0) -> None:
        self.hosts = [share.host for share in shares]
        """The host of each member."""
        members: dict[str, list[int]] = {}
        for rank, host in enumerate(self.hosts):
            members.setdefault(host, []).append(rank)
        wanted = {host: _wanted([shares[rank] for rank in own]) for host, own in members.items()}
        node_count = node_count or min(sum(wanted.values()), max(len(wanted), MOST_NODES))
        turns = {host: itertools.cycle(own) for host, own in members.items()}
        hosts = itertools.islice(_in_proportion(wanted), node_count)
        self.ranks = {f"n{number}": next(turns[host]) for number, host in enumerate(hosts)}
        """The member that runs each node."""

    def servers_of(self, rank: int) -> list[str]:
        """A member's nodes, and the master."""
        return [name for name, own in {**self.ranks, MASTER: 0}.items() if own == rank]

    def worker_of(self, rank: int) -> str:
        return f"{self.hosts[rank].partition('.')[0][:40]}-{rank}"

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

    def worker_section(self, rank: int, ip: str) -> str:
        """Each worker sees only its own section, and so takes all that its member offers. With its
        `ip` as its host it belongs to no node, and all nodes at that address are equally near."""
        return f"[worker {self.worker_of(rank)}]\nnode = n0\nhost = {ip}\n"

    def reserved_bytes(self, rank: int) -> int:
        """For a member's servers, its worker and the command."""
        return (len(self.servers_of(rank)) + 1 + (rank == 0)) * SERVER_BYTES


def _wanted(shares: Sequence[Share]) -> int:
    """The number of nodes for a host with these members."""
    cpus = sum(one.cpus for one in shares)
    memory_bytes = sum(one.memory_bytes for one in shares)
    return max(1, min(cpus // CPUS_PER_NODE, memory_bytes // MEMORY_PER_NODE_BYTES))


def _in_proportion(wanted: Mapping[str, int]) -> Iterator[str]:
    """The host of each next node: the one that has the smallest part of the nodes that it wants."""
    given = dict.fromkeys(wanted, 0)
    while True:
        host = min(wanted, key=lambda one: given[one] / wanted[one])
        given[host] += 1
        yield host
