"""Loads a cluster.ini into dataclasses, and checks everything that concerns several sections."""

import os
from collections.abc import Hashable, Iterable, Mapping
from pathlib import Path
from typing import Any

from dynamo import addresses, keyfiles
from dynamo.config.keys import CLUSTER_KEYS, check_dashboard, check_reach
from dynamo.config.layout import hosts as hosts_of
from dynamo.config.layout import workers as workers_of
from dynamo.config.model import (
    MIN_SIZE_BYTES,
    ClusterConfig,
    GatewayConfig,
    MasterConfig,
    NodeConfig,
)
from dynamo.config.sections import Section, read_sections
from dynamo.errors import ConfigError

REPLICAS = 3
"""The default of `replicas` if there are enough nodes."""


def load(path: str | os.PathLike[str], worker_counts: Mapping[str, int] = {}) -> ClusterConfig:
    """Read and check a cluster.ini; raises `ConfigError` with its file, line and key.

    `worker_counts` overrides the number of workers on each host that it names. The first workers
    are kept, and new workers are assigned to the nodes with the fewest workers.
    """
    path = Path(path)
    sections = read_sections(path)
    clusters = sections["cluster"] or [Section(path, "cluster", "", 1, {})]
    if not sections["node"]:
        raise ConfigError(
            f"{path}: no nodes; a cluster needs at least one section [node NAME] with an address"
        )
    nodes = _nodes(path, clusters[0], sections["node"])
    masters = _masters(path, clusters[0], sections["master"], nodes)
    _check_workers(sections["worker"], nodes, masters)
    workers = workers_of(nodes, sections["worker"], worker_counts)
    listening = [*sections["node"], *sections["master"], *sections["s3"]]
    _check_addresses(listening)
    _check_metrics([*listening, *sections["worker"]], {node.name: node.host for node in nodes})
    _check_master_folders(sections["master"], masters, nodes)
    gateways = tuple(_gateway(s, clusters[0].get("trusted_network")) for s in sections["s3"])
    folder = str(path.parent.resolve())
    return ClusterConfig(
        path=path,
        **_cluster_values(clusters[0], len(nodes)),
        nodes=nodes,
        masters=masters,
        workers=workers,
        hosts=hosts_of([*nodes, *masters, *workers, *gateways], sections["host"], folder),
        gateways=gateways,
    )


def defaults(node_count: int) -> dict[str, Any]:
    """Return the default settings of the [cluster] section for this many nodes."""
    return _cluster_values(Section(Path(), "cluster", "", 1, {}), min(node_count, REPLICAS))


def _cluster_values(section: Section, node_count: int) -> dict[str, Any]:
    values = {row.name: section.get(row.name) for row in CLUSTER_KEYS}
    replicas = values["replicas"] = values["replicas"] or min(REPLICAS, node_count)
    if replicas > node_count:
        raise section.error(
            "replicas",
            f"the file has only {node_count} nodes; add nodes or write replicas = {node_count}",
        )
    for quorum in ("read_quorum", "write_quorum"):
        values[quorum] = values[quorum] or replicas // 2 + 1
        if values[quorum] > replicas:
            raise section.error(quorum, f"it can't be more than the number of replicas, {replicas}")
    if node_count > values["partitions"]:
        raise section.error("partitions", f"{node_count} nodes need at least as many partitions")
    if 0 < values["reap_after_s"] <= values["timeout_s"]:
        raise section.error(
            "reap_after_s",
            f"it is {values['reap_after_s']:g}, but must be more than timeout_s = "
            f"{values['timeout_s']:g}, or 0 for never: a request still in progress could restore a "
            "deleted value",
        )
    if not values["trusted_network"]:
        values["keys"] = values["keys"] or keyfiles.FOLDER
    if values["ui"]:
        _check_dashboard(section, has_keys=bool(values["keys"]))
    values["data"] = _path(section.path, values["data"])
    values["given"] = frozenset(row.name for row in CLUSTER_KEYS if section.has(row.name))
    values["engine"] = values["engine"] or ""
    for name in ("keys", "ui_key"):
        values[name] = values[name] and _path(section.path, values[name])
    return values


def _nodes(path: Path, cluster: Section, sections: list[Section]) -> tuple[NodeConfig, ...]:
    base = _path(path, cluster.get("data"))

    def data(section: Section) -> Path:
        own = section.get("data")
        return _path(path, own) if own else base / section.name

    _check_distinct(
        [(section, data(section)) for section in sections],
        "data",
        "has the same folder; each needs its own",
    )
    _check_capacities(sections)
    engine = cluster.get("engine") or ""
    return tuple(
        NodeConfig(
            s.name,
            s.get("address"),
            data(s),
            _host(s),
            s.get("engine") or engine,
            s.get("metrics") or "",
            zone=s.get("zone") or "",
            capacity=s.get("capacity") or 1.0,
            listen=_listen(s),
        )
        for s in sections
    )


def _check_capacities(sections: list[Section]) -> None:
    """Check that either all or no node capacities are sizes rather than relative weights."""
    sized = [section for section in sections if (section.get("capacity") or 1) >= MIN_SIZE_BYTES]
    for section in sections:
        if sized and section not in sized:
            raise section.error(
                "",
                f"it needs a capacity such as 500 GB, because {sized[0].title} gives its "
                "capacity as a size",
            )


def _check_workers(
    sections: Iterable[Section], nodes: Iterable[NodeConfig], masters: Iterable[MasterConfig]
) -> None:
    known = [node.name for node in nodes]
    for section in sections:
        if section.get("node") not in known:
            raise section.error("node", f"no such node; the file has {', '.join(known)}")
        if not masters:
            raise section.error("", "a worker needs a master: add a section [master NAME]")


def _masters(
    path: Path, cluster: Section, sections: list[Section], nodes: Iterable[NodeConfig]
) -> tuple[MasterConfig, ...]:
    for section in sections:
        if len(sections) > 1 and not section.has("election"):
            raise section.error(
                "",
                "with more than one master each needs the key 'election', its own host:port for "
                "the election of the leader",
            )
    base = _path(path, cluster.get("data"))
    zones = {node.host: node.zone for node in nodes}
    return tuple(
        MasterConfig(
            s.name,
            s.get("address"),
            s.get("election") or "",
            base / s.name,
            _host(s),
            s.get("metrics") or "",
            zone=s.get("zone") or zones.get(_host(s), ""),
            listen=_listen(s),
        )
        for s in sections
    )


def _gateway(section: Section, is_trusted: bool) -> GatewayConfig:
    address = section.get("address")
    listen = _listen(section)
    certificate, private_key = (
        _path(section.path, section.get(key)) if section.has(key) else None
        for key in ("certificate", "private_key")
    )
    if bool(certificate) != bool(private_key):
        raise section.error("", "HTTPS needs both keys, certificate and private_key")
    if not (certificate or is_trusted or addresses.is_loopback(listen or address)):
        raise section.error(
            "listen" if listen else "address",
            "other machines reach it, and without HTTPS the network can read and change what it "
            "carries; add certificate and private_key, or trusted_network = yes in [cluster]",
        )
    metrics = section.get("metrics") or ""
    return GatewayConfig(
        section.name,
        address,
        _host(section),
        listen,
        metrics,
        certificate,
        private_key,
        section.get("strict_listings"),
    )


def _host(section: Section) -> str:
    return section.get("host") or addresses.host_of(section.get("address"))


def _listen(section: Section) -> str:
    if not section.has("listen"):
        return ""
    ip, port = section.get("listen")
    return addresses.join(ip, port or addresses.split(section.get("address"))[1])


def _check_master_folders(
    sections: list[Section], masters: Iterable[MasterConfig], nodes: Iterable[NodeConfig]
) -> None:
    owners = {node.data: node.name for node in nodes}
    for section, master in zip(sections, masters):
        if master.data in owners:
            raise section.error(
                "",
                f"its folder {master.data} is also that of [node {owners[master.data]}]; "
                "give one of them another name",
            )


def _check_addresses(sections: Iterable[Section]) -> None:
    """Check that the servers' addresses are distinct, and that each identifies one machine."""
    owners: dict[str, str] = {}
    for section in sections:
        for key in ("address", "election"):
            if key == "address" or section.has(key):
                owner = owners.setdefault(section.get(key), f"{key} of {section.title}")
                if owner != f"{key} of {section.title}":
                    raise section.error(key, f"it is also the {owner}; each needs its own")
                try:
                    check_reach(section.get(key), may_be_name=section.has("listen"))
                except ValueError as error:
                    raise section.error(key, str(error)) from None


def _check_dashboard(section: Section, *, has_keys: bool) -> None:
    try:
        check_dashboard(section.get("ui"), has_keys=has_keys, has_proxy=section.has("ui_url"))
    except ValueError as error:
        raise section.error("ui", str(error)) from None


def _check_metrics(sections: Iterable[Section], node_hosts: Mapping[str, str]) -> None:
    """Check that no two servers of one host serve their metrics at the same address."""
    places = []
    for section in sections:
        if section.has("metrics"):
            is_worker = section.kind == "worker"
            host = section.get("host") if is_worker else _host(section)
            place = host or node_hosts[section.get("node")], section.get("metrics")
            places.append((section, place))
    _check_distinct(places, "metrics", "has it too; each needs its own port")


def _check_distinct(places: Iterable[tuple[Section, Hashable]], key: str, otherwise: str) -> None:
    owners: dict[Hashable, Section] = {}
    for section, place in places:
        if (owner := owners.setdefault(place, section)) is not section:
            raise section.error(key, f"{owner.title} {otherwise}")


def _path(ini: Path, text: str) -> Path:
    """Resolve a path from cluster.ini, relative to the folder of that file."""
    return Path(os.path.abspath(ini.parent / Path(text).expanduser()))  # noqa: PTH100
