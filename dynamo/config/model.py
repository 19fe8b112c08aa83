"""The checked contents of a cluster.ini, as frozen dataclasses."""

from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from dynamo import addresses, keyfiles
from dynamo.errors import ConfigError
from dynamo.system import lookup

CACHE_MB = 10240
CACHE_DAYS = 30
DEFAULT_NAME = "dynamo"
MIN_SIZE_BYTES = 1_000_000
"""The smallest node capacity that is a size in bytes. Smaller values are relative weights."""


@dataclass(frozen=True)
class NodeConfig:
    """A store node: its address and the folder with its data."""

    name: str
    address: str
    data: Path
    host: str = ""
    engine: str = ""
    """The storage engine, leveldb or rocksdb; "" for the engine that wrote the node's folder."""
    metrics: str = ""
    """The host:port at which the node serves Prometheus metrics, or "" for none."""
    zone: str = ""
    capacity: float = 1.0
    """A size in bytes or a relative weight. The node's share of the data is proportional to it."""
    listen: str = ""
    """The host:port to listen on, or "" to listen on `address`."""


@dataclass(frozen=True)
class MasterConfig:
    """A MapReduce master: its address and its data folder.

    `election` is its address for leader election, and may be "" if it is the only master.
    """

    name: str
    address: str
    election: str
    data: Path
    host: str = ""
    metrics: str = ""
    zone: str = ""
    listen: str = ""
    """The host:port to listen on, or "" to listen on `address`."""

    @property
    def election_listen(self) -> str:
        """The address to listen on for leader election: `election`, with the host of `listen`."""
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
    """The maximum number of open files in each process of a task."""
    processes: int = 0
    """The maximum number of processes of each task."""


@dataclass(frozen=True)
class WorkerConfig:
    """A MapReduce worker: the store node on its machine, and its number of parallel tasks.

    `cpus`, `memory_bytes` and `gpus` are None if the worker should detect them itself.
    """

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
    """The host:port to listen on, or "" to listen on `address`."""
    metrics: str = ""
    certificate: Path | None = None
    private_key: Path | None = None
    strict_listings: bool = True
    """True if a listing fails while a job is publishing its output in the folder."""

    @property
    def url(self) -> str:
        return f"{'https' if self.certificate else 'http'}://{self.address}"


@dataclass(frozen=True)
class HostConfig:
    """A machine with servers, and how `mapreduce up --ssh` starts them there.

    `ssh` is the ssh destination, NAME or USER@NAME, and `ssh_options` are extra ssh options.
    `folder` contains cluster.ini on that machine. `python` is an interpreter there that has this
    package installed, or "" to run `mapreduce` from the PATH.
    """

    name: str
    ssh: str
    ssh_options: tuple[str, ...]
    folder: str
    python: str


Server = TypeVar("Server", NodeConfig, MasterConfig, WorkerConfig, GatewayConfig)


@dataclass(frozen=True)
class ClusterConfig:
    """The validated contents of a cluster.ini.

    `read_quorum` and `write_quorum` are at most `replicas`, which is at most the number of nodes.
    """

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
    """The default storage engine, for nodes whose section does not set one."""
    keys: Path | None = None
    """The folder with the cluster's key files, or None if its servers accept everyone."""
    ui: str | None = None
    """host:port of the dashboard that `mapreduce up` starts."""
    given: frozenset[str] = frozenset()
    """The names of the settings that the [cluster] section sets explicitly.

    If `replicas` or a quorum is not among them, a running cluster uses its own value, and the
    default in this object applies only to a new cluster.
    """
    keep_deleted_s: float | None = None
    """How long deleted and replaced files are kept; None for `reap_after_s`."""
    ui_url: str | None = None
    """Where browsers reach the dashboard through a proxy."""
    cache_mb: int = CACHE_MB
    """The maximum size of the cache of finished work that jobs can reuse, in MiB."""
    cache_days: int = CACHE_DAYS
    """How long finished work stays in the reuse cache after its last use."""
    preempt_after_s: float = 0.0
    """How long a task waits before preempting a user who exceeds their fair share; 0 for never."""
    is_from_key: bool = False
    """Whether this configuration came from a key file instead of a cluster.ini.

    If so, only the name, the timeout and the locations of nodes and masters are the cluster's
    real values. All other fields are defaults.
    """
    gateways: tuple[GatewayConfig, ...] = ()
    latency_target_ms: float = 100.0
    """The 99th percentile latency for applications that bulk work is throttled to keep; 0: off."""
    ui_key: Path | None = None
    """The dashboard's key file, or None for the key of the command that starts the dashboard."""
    compression: str = "lz4"
    """The codec for files' chunks. A cluster that has switched to zstd ignores this setting."""

    def node(self, name: str) -> NodeConfig:
        """Return the store node `name`, or raise `ConfigError`."""
        return _named(self.path, "node", self.nodes, name)

    def master(self, name: str) -> MasterConfig:
        """Return the master `name`, or raise `ConfigError`."""
        return _named(self.path, "master", self.masters, name)

    def worker(self, name: str) -> WorkerConfig:
        """Return the worker `name`, or raise `ConfigError`."""
        return _named(self.path, "worker", self.workers, name)

    def gateway(self, name: str) -> GatewayConfig:
        """Return the S3 gateway `name`, or raise `ConfigError`."""
        return _named(self.path, "s3", self.gateways, name)

    def host(self, name: str) -> HostConfig:
        """Return the host `name`, or raise `ConfigError`."""
        for host in self.hosts:
            if host.name == name:
                return host
        names = ", ".join(host.name for host in self.hosts)
        raise ConfigError(f"{self.path}: no server is on a host {name!r}; they are on {names}")

    @property
    def client_key(self) -> str:
        """The path of the key file that clients should use, or "" for none.

        A cluster.ini without a `keys` setting may just list the addresses of a cluster, so
        DYNAMO_KEY always applies, with one exception: if the cluster has no keys and a node's
        data folder exists here, the nodes run from this very file. Other users of the machine
        need no access to those folders.

        Until the default key has been created, clients use no key, so that their errors say
        whether the servers are down or need a key.
        """
        folder = self.keys
        if folder is None:
            if any(lookup.is_visible(node.data) for node in self.nodes):
                return ""
        elif "keys" not in self.given and not lookup.is_visible(folder / keyfiles.SERVER_KEY):
            folder = None
        return keyfiles.of_cluster(folder)

    @property
    def required_name(self) -> str:
        """The cluster name that clients insist on, or "" to accept any.

        The default name is not enforced, because a client's cluster.ini may list only addresses.
        """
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
