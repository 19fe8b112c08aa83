"""The checked contents of a cluster.ini, as frozen dataclasses."""

from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from dynamo import addresses, keyfiles
from dynamo.errors import ConfigError

CACHE_MB = 10240
CACHE_DAYS = 30
DEFAULT_NAME = "dynamo"
LEAST_SIZE = 1_000_000
"""A capacity from this number on is a size in bytes; a smaller one is only a weight."""


@dataclass(frozen=True)
class NodeConfig:
    """A store node: its address and the folder with its data."""

    name: str
    address: str
    data: Path
    host: str = ""
    engine: str = ""
    """The storage engine, leveldb or rocksdb; "" for the one installed there, LevelDB first."""
    metrics: str = ""
    """Where it serves metrics (`dynamo.net.server.exporter`); "" for none."""
    zone: str = ""
    capacity: float = 1.0
    """Its share of the data is in proportion to this: see `LEAST_SIZE`."""
    listen: str = ""
    """The host:port on which it listens; "" for `address`."""


@dataclass(frozen=True)
class MasterConfig:
    """A MapReduce master: its address and its folder. `election` is its address for the election of
    the leader; "" for a single master."""

    name: str
    address: str
    election: str
    data: Path
    host: str = ""
    metrics: str = ""
    zone: str = ""
    listen: str = ""
    """The host:port on which it listens; "" for `address`."""

    @property
    def election_listen(self) -> str:
        """Where it listens for the election: the host of `listen`, and the port of `election`."""
        if not (self.listen and self.election):
            return self.election
        return addresses.join(addresses.host_of(self.listen), addresses.split(self.election)[1])


@dataclass(frozen=True)
class LimitsConfig:
    """Limits for all tasks of a worker together; 0 for none (docs/operating/sandbox.md)."""

    sandbox: str = "none"
    cpu_share: float = 0.0
    """Fraction of all CPUs of the machine, up to 1."""
    memory_mb: int = 0
    disk_mb: int = 0
    open_files: int = 0
    """Of each process of a task."""
    processes: int = 0
    """Of each task."""


@dataclass(frozen=True)
class WorkerConfig:
    """A MapReduce worker: the store node on its machine, and its number of parallel tasks.
    `cpus`, `memory_bytes` and `gpus` are None where the worker finds them out itself."""

    name: str
    node: str
    slots: int
    host: str = ""
    limits: LimitsConfig = LimitsConfig()
    metrics: str = ""
    cpus: int | None = None
    memory_bytes: int | None = None
    gpus: int | None = None


@dataclass(frozen=True)
class GatewayConfig:
    """An S3 gateway. With a `certificate` and its `private_key` it speaks HTTPS."""

    name: str
    address: str
    host: str = ""
    listen: str = ""
    """The host:port on which it listens; "" for `address`."""
    metrics: str = ""
    certificate: Path | None = None
    private_key: Path | None = None
    strict_listings: bool = False
    """True if a listing fails while a job is publishing its output in the folder."""

    @property
    def url(self) -> str:
        return f"{'https' if self.certificate else 'http'}://{self.address}"


@dataclass(frozen=True)
class HostConfig:
    """A machine with servers, and how `mapreduce up --ssh` starts them there.

    `ssh` is its name for ssh, NAME or USER@NAME, and `ssh_options` are further options. `folder` is
    the folder of cluster.ini there, and `python` a Python with this package; "" to run `mapreduce`
    from the path.
    """

    name: str
    ssh: str
    ssh_options: tuple[str, ...]
    folder: str
    python: str


Server = TypeVar("Server", NodeConfig, MasterConfig, WorkerConfig, GatewayConfig)


@dataclass(frozen=True)
class ClusterConfig:
    """A whole cluster.ini, checked. `read_quorum` and `write_quorum` are at most `replicas`, and
    `replicas` is at most the number of nodes."""

    path: Path
    name: str
    replicas: int
    read_quorum: int
    write_quorum: int
    partitions: int
    timeout_s: float
    fsync: bool
    reserve_mb: int
    reap_after_s: float
    trusted_network: bool
    data: Path
    nodes: tuple[NodeConfig, ...]
    masters: tuple[MasterConfig, ...]
    workers: tuple[WorkerConfig, ...]
    hosts: tuple[HostConfig, ...]
    """The machines with servers, in the order of the servers."""
    engine: str = ""
    """The engine of nodes whose own section names none."""
    keys: Path | None = None
    """The folder with the cluster's keys; None if its servers accept everyone."""
    ui: str | None = None
    """host:port of the dashboard that `mapreduce up` starts."""
    given: frozenset[str] = frozenset()
    """The keys that the section [cluster] has. Without them, `replicas` and the quorums follow the
    running cluster, and the values here are only those of a new one."""
    keep_deleted_s: float | None = None
    """How long deleted and replaced files are kept; None for `reap_after_s`."""
    ui_url: str | None = None
    """Where browsers reach the dashboard through a proxy."""
    cache_mb: int = CACHE_MB
    cache_days: int = CACHE_DAYS
    """The limits of the finished work that the cluster keeps for reuse."""
    preempt_after_s: float = 0.0
    """How long a task waits before it takes a slot from a person above their share; 0: never."""
    is_from_key: bool = False
    """True if `path` is a key file. Then only the name, the timeout and the places of nodes and
    masters are the cluster's; all else is a default."""
    gateways: tuple[GatewayConfig, ...] = ()
    latency_target_ms: float = 100.0
    """Bulk work yields to keep 99% of an application's requests below this; 0: off."""

    def node(self, name: str) -> NodeConfig:
        """The store node `name`; raises `ConfigError` if there is none."""
        return _named(self.path, "node", self.nodes, name)

    def master(self, name: str) -> MasterConfig:
        """The master `name`; raises `ConfigError` if there is none."""
        return _named(self.path, "master", self.masters, name)

    def worker(self, name: str) -> WorkerConfig:
        """The worker `name`; raises `ConfigError` if there is none."""
        return _named(self.path, "worker", self.workers, name)

    def gateway(self, name: str) -> GatewayConfig:
        """The S3 gateway `name`; raises `ConfigError` if there is none."""
        return _named(self.path, "s3", self.gateways, name)

    def host(self, name: str) -> HostConfig:
        """The host `name`; raises `ConfigError` if there is none."""
        for host in self.hosts:
            if host.name == name:
                return host
        names = ", ".join(host.name for host in self.hosts)
        raise ConfigError(f"{self.path}: no server is on a host {name!r}; they are on {names}")

    @property
    def client_key(self) -> str:
        """The key file for clients; "" for none. A file without `keys` may be a colleague's list of
        addresses, so DYNAMO_KEY counts, unless the nodes run from this very file."""
        if self.keys is None and any(node.data.exists() for node in self.nodes):
            return ""
        return keyfiles.of_cluster(self.keys)

    @property
    def required_name(self) -> str:
        """The name that clients require of the cluster. A client's file may list only addresses, so
        the default name requires none: ""."""
        return "" if self.name == DEFAULT_NAME else self.name

    @property
    def node_addresses(self) -> dict[str, str]:
        """Node name -> host:port, in the order of the file."""
        return {node.name: node.address for node in self.nodes}

    @property
    def master_addresses(self) -> dict[str, str]:
        """Master name -> host:port, in the order of the file."""
        return {master.name: master.address for master in self.masters}


def _named(path: Path, kind: str, servers: Iterable[Server], name: str) -> Server:
    for server in servers:
        if server.name == name:
            return server
    names = ", ".join(server.name for server in servers)
    raise ConfigError(f"{path}: no [{kind} {name}] in the file; it has {names or 'none'}")
