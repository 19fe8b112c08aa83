"""Divides a restart into steps, each stopping only servers that the cluster can spare."""

from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from mapreduce.cluster.launch.cluster_processes import Server

STORE_KINDS = ("node", "s3")
"""The kinds of servers that use only the store, and never talk to a master."""


class Quorums(NamedTuple):
    """The cluster's replicas, masters and workers, and how many must stay up."""

    preference_lists: Collection[Sequence[str]]
    replicas_needed: int
    """The largest of R, W, and the majority that a compare-and-set needs."""
    masters: Collection[str]
    workers: Collection[str]

    def pause_without(self, servers: Collection[Server]) -> str:
        """Describe what stops working while `servers` are down, or return "" if nothing does."""
        nodes = names_of("node", servers)
        for owners in self.preference_lists:
            left = len(set(owners) - nodes)
            if left < min(self.replicas_needed, len(owners)):
                return (
                    f"some keys have {left} of {len(owners)} replicas, and requests need "
                    f"{self.replicas_needed}"
                )
        left = len({*self.masters} - names_of("master", servers))
        needed = len(self.masters) // 2 + 1
        if self.masters and left < needed:
            return f"{left} of {len(self.masters)} masters are up, and jobs need {needed}"
        if self.workers and names_of("worker", servers).issuperset(self.workers):
            return "no worker is up, so new jobs are refused"
        return ""


class RestartStep(NamedTuple):
    """Servers that are restarted together."""

    servers: tuple[Server, ...]
    pause: str = ""
    """A description of what stops working during the step, or "" if nothing does."""
    is_joint: bool = False
    """Whether the step restarts all masters and workers together. Other steps cover one host."""

    @property
    def hosts(self) -> list[str]:
        return list(dict.fromkeys(server.host for server in self.servers))

    def servers_on(self, host: str) -> list[Server]:
        return [server for server in self.servers if server.host == host]

    def waves(self) -> list[list[str]]:
        """Return the groups of hosts that restart in parallel, in order.

        Hosts with masters come last. If the step is interrupted, a master that still runs the
        old release is the only sign that the step must be repeated.
        """
        last = [host for host in self.hosts if names_of("master", self.servers_on(host))]
        first = [host for host in self.hosts if host not in last]
        return [wave for wave in (first, last) if wave]

    def __str__(self) -> str:
        return f"{', '.join(map(str, self.servers))} on {', '.join(self.hosts)}"


def steps(servers: Sequence[Server], quorums: Quorums, leader: str) -> list[RestartStep]:
    """Plan one step per host, or one per server where the cluster can't spare the whole host.

    The master `leader` comes after all other masters, so the leader changes only once.
    """
    hosts: dict[str, list[Server]] = {}
    for server in servers:
        hosts.setdefault(server.host, []).append(server)
    in_order = sorted(hosts.values(), key=lambda group: leader in names_of("master", group))
    return [step for group in in_order for step in _steps_of_host(group, quorums, leader)]


def _steps_of_host(
    servers: Sequence[Server], quorums: Quorums, leader: str
) -> Iterator[RestartStep]:
    if not quorums.pause_without(servers):
        yield RestartStep(tuple(servers))
        return
    for server in sorted(servers, key=lambda server: leader in names_of("master", [server])):
        yield RestartStep((server,), quorums.pause_without([server]))


def joint_step(servers: Collection[Server]) -> RestartStep:
    """Return the step that restarts all masters, workers and the dashboard together.

    The step is needed when their protocols change. Old and new servers refuse each other, so
    the step looks to them like a network partition, in which at most one side has a leader.
    """
    together = tuple(server for server in servers if server.kind not in STORE_KINDS)
    return RestartStep(together, "running jobs restart, and new ones are refused", is_joint=True)


def store_servers(servers: Collection[Server]) -> list[Server]:
    return [server for server in servers if server.kind in STORE_KINDS]


def names_of(kind: str, servers: Collection[Server]) -> set[str]:
    return {server.name for server in servers if server.kind == kind}
