"""Assigns servers to Slurm tasks (members): nodes on each host, a worker each, and one master.

The store has only one replica, because by default Slurm ends a job that loses a host.
"""

import itertools
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

MASTER = "m1"
SERVER_BYTES = 256 << 20
"""The memory set aside for each server process, and for the user's command."""
CPUS_PER_NODE = 8
"""A host runs one store node for every this many CPUs.

A node is single-threaded, so too few nodes would limit the shuffle (see the benchmark `cores`).
"""
MEMORY_PER_NODE_BYTES = 8 * SERVER_BYTES
"""The host memory required per node, so that several nodes use at most an eighth of it."""
MAX_NODES = 32
"""The maximum number of nodes, unless there are more hosts, as every task connects to each node."""


class Share(NamedTuple):
    """The host, CPUs and memory that Slurm has given to one member (Slurm task)."""

    host: str
    cpus: int
    memory_bytes: int


class Card(NamedTuple):
    """The addresses and the data folder of one member's servers, which it announces to rank 0."""

    addresses: Mapping[str, str]
    """The address of each node or master that the member runs, by server name."""
    data: str
    """The folder in which the member's servers store their data."""


class ServerLayout:
    """The assignment of a temporary cluster's servers to its members (Slurm tasks).

    `shares` lists each member's resources, by rank. A nonzero `node_count` fixes the number of
    nodes, because a store preserved with `--keep` must keep the number that it started with.

    >>> shares = [Share(host, cpus=8, memory_bytes=16 << 30) for host in "aab"]
    >>> ServerLayout(shares).ranks, ServerLayout(shares, 2).ranks
    ({'n0': 0, 'n1': 2, 'n2': 1}, {'n0': 0, 'n1': 2})
    """

    def __init__(self, shares: Sequence[Share], node_count: int = 0) -> None:
        self.hosts = [share.host for share in shares]
        """The host name of each member, by rank."""
        members: dict[str, list[int]] = {}
        for rank, host in enumerate(self.hosts):
            members.setdefault(host, []).append(rank)
        wanted = {
            host: _ideal_node_count([shares[rank] for rank in ranks])
            for host, ranks in members.items()
        }
        node_count = node_count or min(sum(wanted.values()), max(len(wanted), MAX_NODES))
        turns = {host: itertools.cycle(ranks) for host, ranks in members.items()}
        hosts = itertools.islice(_in_proportion(wanted), node_count)
        self.ranks = {f"n{number}": next(turns[host]) for number, host in enumerate(hosts)}
        """The rank of the member that runs each node, by node name."""

    def servers_of(self, rank: int) -> list[str]:
        """Return the names of the nodes that a member runs, plus the master for rank 0."""
        return [name for name, owner in {**self.ranks, MASTER: 0}.items() if owner == rank]

    def worker_of(self, rank: int) -> str:
        return f"{self.hosts[rank].partition('.')[0][:40]}-{rank}"

    def config(self, cards: Sequence[Card], cache_mb: int | None, *, is_new: bool) -> str:
        """Return the text of cluster.ini, without the workers.

        `cache_mb` is None if the data ends with the allocation, in which case fsync is disabled.
        Only a store that `is_new` switches to zstd, because a preserved one may be from 0.9.0.
        """
        partitions = max(64, 4 << len(self.ranks).bit_length())
        text = f"[cluster]\nkeys = keys\ndata = {cards[0].data}\n"
        text += f"replicas = 1\npartitions = {partitions}\n"
        text += "compression = zstd\n" if is_new else ""
        text += "fsync = no\n" if cache_mb is None else f"cache_mb = {cache_mb}\n"
        text += f"[master {MASTER}]\naddress = {cards[0].addresses[MASTER]}\nhost = n0\n"
        # A node stores its `host` setting, which therefore must not change between allocations.
        # So the setting is the node's name, not the real host.
        for name, rank in self.ranks.items():
            text += f"[node {name}]\naddress = {cards[rank].addresses[name]}\nhost = {name}\n"
            text += f"data = {Path(cards[rank].data, name)}\n"
        return text

    def worker_section(self, rank: int, ip: str) -> str:
        """Return the cluster.ini section of a member's worker.

        Each worker sees only its own section, so it uses all of its member's resources. Because
        its `host` is an IP address, it treats all nodes at that address as equally near.
        """
        return f"[worker {self.worker_of(rank)}]\nnode = n0\nhost = {ip}\n"

    def reserved_bytes(self, rank: int) -> int:
        """Return the memory set aside for a member's servers and worker.

        Rank 0 also reserves memory for the user's command.
        """
        return (len(self.servers_of(rank)) + 1 + (rank == 0)) * SERVER_BYTES


def _ideal_node_count(shares: Sequence[Share]) -> int:
    """Return the ideal number of nodes for a host whose members have these resources."""
    cpus = sum(share.cpus for share in shares)
    memory_bytes = sum(share.memory_bytes for share in shares)
    return max(1, min(cpus // CPUS_PER_NODE, memory_bytes // MEMORY_PER_NODE_BYTES))


def _in_proportion(wanted: Mapping[str, int]) -> Iterator[str]:
    """Yield a host for each further node, in proportion to the node counts in `wanted`."""
    assigned = dict.fromkeys(wanted, 0)
    while True:
        host = min(wanted, key=lambda name: assigned[name] / wanted[name])
        assigned[host] += 1
        yield host
