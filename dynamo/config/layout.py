"""The layout of a cluster: its hosts, and the workers of each."""

import itertools
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from dynamo.config.model import (
    GatewayConfig,
    HostConfig,
    LimitsConfig,
    MasterConfig,
    NodeConfig,
    WorkerConfig,
)
from dynamo.config.sections import Section
from dynamo.system.resources import usable_cpus

LIMITS = ("cpu_share", "memory_mb", "disk_mb", "open_files", "processes")
"""The worker settings that only a sandbox can enforce."""
MIN_MB_PER_SLOT = {"memory_mb": 128, "disk_mb": 1}
"""The minimum limits per slot, in MiB. Python and this package alone use half of that memory."""


class Placement(NamedTuple):
    """A worker's name, node and host, and the section with its other settings, if any."""

    name: str
    node: str
    host: str
    section: Section | None


def workers(
    nodes: Sequence[NodeConfig], sections: Sequence[Section], counts: Mapping[str, int]
) -> tuple[WorkerConfig, ...]:
    """Return the configured workers. `counts` overrides the number of workers per host."""
    machines = {node.name: node.host for node in nodes}
    placements = [
        Placement(s.name, s.get("node"), s.get("host") or machines[s.get("node")], s)
        for s in sections
    ]
    several = len({node.host for node in nodes}) > 1
    for host, count in counts.items():
        on_host = [node.name for node in nodes if node.host == host]
        if on_host:
            # Add the host's name, because worker names must be unique in the whole cluster.
            prefix = f"{host.replace(':', '_')}-" if several else ""
            names = (f"{prefix}w{n}" for n in itertools.count(1))
            placements = _with_count(placements, on_host, host, count, names)
    return tuple(map(_worker, placements, _default_slots(placements)))


def _default_slots(placements: Sequence[Placement]) -> Iterator[int]:
    """Yield each worker's default number of slots, which is its share of the CPUs.

    Leftover CPUs go to the first workers of a host, except those with resource limits: an extra
    slot would reduce each task's share of the limits.
    """
    cpus = usable_cpus()
    workers_on = Counter(worker.host for worker in placements)
    before: Counter[str] = Counter()
    for worker in placements:
        share, left_over = divmod(cpus, workers_on[worker.host])
        has_limits = worker.section is not None and any(map(worker.section.has, LIMITS))
        yield max(1, share + (before[worker.host] < left_over and not has_limits))
        before[worker.host] += 1


def _with_count(
    placements: Sequence[Placement],
    nodes: Sequence[str],
    host: str,
    count: int,
    names: Iterator[str],
) -> list[Placement]:
    """Add or remove workers so that `host` has exactly `count`, and return all placements.

    The host's first workers are kept. A new worker takes the first unused name, the node with the
    fewest workers, and the other settings of the host's first worker.
    """
    on_host = [worker for worker in placements if worker.host == host]
    elsewhere = [worker for worker in placements if worker.host != host]
    existing = on_host or placements
    template = existing[0].section if existing else None
    taken = {worker.name for worker in placements}
    free = (name for name in names if name not in taken)
    workers_of = Counter(worker.node for worker in on_host)
    while len(on_host) < count:
        node = min(nodes, key=workers_of.__getitem__)
        workers_of[node] += 1
        on_host.append(Placement(next(free), node, host, template))
    return [*elsewhere, *on_host[:count]]


def _worker(placement: Placement, cpus: int) -> WorkerConfig:
    """Return a worker's configuration. `cpus` is its default number of slots."""
    if placement.section is None:
        return WorkerConfig(placement.name, placement.node, cpus, placement.host)
    section = placement.section
    slots = section.get("slots") or section.get("cpus") or cpus
    # An added worker copies another worker's settings, but can't share its metrics port.
    metrics = section.get("metrics") if section.name == placement.name else None
    return WorkerConfig(
        placement.name,
        placement.node,
        slots,
        placement.host,
        _limits(section, slots),
        metrics or "",
        section.get("cpus"),
        section.get("memory"),
        section.get("gpus"),
    )


def _limits(section: Section, slots: int) -> LimitsConfig:
    mode = section.get("sandbox")
    limits = {key: section.get(key) for key in LIMITS if section.has(key)}
    if limits and mode == "none":
        key = next(iter(limits))
        raise section.error(
            key, "this limit needs a sandbox: add sandbox = limits, or sandbox = bwrap"
        )
    if mode == "limits" and not limits:
        raise section.error("sandbox", f"there are no limits; add any of {', '.join(LIMITS)}")
    if section.has("memory") and "memory_mb" in limits:
        raise section.error("memory", "`memory_mb` also sets the memory; leave one of them out")
    if mode == "bwrap" and section.get("gpus"):
        raise section.error("gpus", "tasks in a sandbox see no devices; use sandbox = limits")
    for key, min_mb in MIN_MB_PER_SLOT.items():
        if key in limits and limits[key] < min_mb * slots:
            raise section.error(
                key, f"its {slots} slots need at least {min_mb} MiB each; give it fewer slots"
            )
    return LimitsConfig(mode, **limits)


def hosts(
    servers: Iterable[NodeConfig | MasterConfig | WorkerConfig | GatewayConfig],
    sections: Iterable[Section],
    folder: str,
) -> tuple[HostConfig, ...]:
    """Return the configuration of each host that runs a server.

    A host without a [host] section is reached by ssh under its own name, and is assumed to have
    cluster.ini in `folder`, like this machine.
    """
    described = {section.name: section for section in sections}
    names = dict.fromkeys(server.host for server in servers)
    for name, section in described.items():
        if name not in names:
            raise section.error("", f"no server is on this host; they are on {', '.join(names)}")
    return tuple(_host(name, described.get(name), folder) for name in names)


def _host(name: str, section: Section | None, folder: str) -> HostConfig:
    if section is None:
        return HostConfig(name, name, (), folder, "")
    return HostConfig(
        name,
        section.get("ssh") or name,
        section.get("ssh_options") or (),
        section.get("folder") or folder,
        section.get("python") or "",
    )
