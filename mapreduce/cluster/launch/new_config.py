"""Writes a new cluster.ini, for this machine or for several hosts.

Nodes and workers are assigned to the hosts round-robin. With three or more hosts there are three
masters, each on its own host, so one may fail. Otherwise there is one master, because two masters
would lose their majority when either failed.
"""

import ipaddress
import itertools
import socket
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from dynamo import addresses
from dynamo.config import ClusterConfig, load
from dynamo.config.keys import check_reach, name_of
from dynamo.errors import RequestError
from dynamo.system import lookup
from mapreduce.cluster.launch import cluster_keys
from mapreduce.cluster.launch.ports import free_ports

MASTERS = 3
MAX_NODES = 64
"""The maximum number of nodes in a new cluster, as each needs one of the 64 default partitions."""
FIRST_PORT = 7400
"""The first port of a cluster on several hosts.

The ports are fixed because firewalls must know them, and free remote ports can't be found.
"""

HEADER = """\
# `mapreduce up` starts these servers, `mapreduce down` stops them.
# `mapreduce init --settings` lists all settings, with their defaults.
"""
CLUSTER = """
[cluster]
compression = zstd
"""
KEYS = f"""\
# Servers serve only those who have a key. `mapreduce keys add NAME` makes one for another user.
{cluster_keys.SETTING}
"""
TRUSTED = """\
# These servers have no keys: everyone who reaches them can read and change all data, and run
# programs. `yes` declares that you trust every account and machine that reaches them.
trusted_network = yes
"""
NODES = "\n# Store nodes keep the data: up to three copies of each key.\n"
MASTER = "\n# The master plans jobs and assigns their tasks to the workers.\n"
SEVERAL_MASTERS = """
# One master leads: it plans jobs and assigns their tasks to the workers. If it dies, another leads.
"""
WORKERS = "\n# Workers run the tasks, each next to a store node.\n"


class Host(NamedTuple):
    """A machine, and the IP address on which its servers listen."""

    name: str
    ip: str


THIS_MACHINE = Host("127.0.0.1", "127.0.0.1")


def write(
    path: Path, nodes: int, workers: int, hosts: Sequence[Host] = (), access: str = KEYS
) -> ClusterConfig:
    """Write and load a new cluster.ini. If `access` is `KEYS`, also create the servers' key."""
    if lookup.exists(path):
        raise RequestError(
            f"{path} exists already, and is not changed; start its servers with `mapreduce up`, or "
            "name a folder for another cluster: `mapreduce init FOLDER`"
        )
    content = text(nodes, workers, hosts, access)
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("x") as file:
        file.write(content)
    config = load(path)
    if config.keys is not None:
        cluster_keys.create(config.keys, config.name)
    return config


def text(nodes: int, workers: int, hosts: Sequence[Host] = (), access: str = KEYS) -> str:
    """Return the text of a new cluster.ini.

    `access` is `KEYS` or `TRUSTED`. Without `hosts`, all servers use free ports of this machine.
    """
    if nodes > MAX_NODES:
        raise RequestError(
            f"{nodes} nodes need more than the default of {MAX_NODES} partitions; begin with "
            "fewer, then write a larger `partitions` and the other nodes into cluster.ini"
        )
    masters = MASTERS if len(hosts) >= MASTERS else 1
    ports = itertools.count(FIRST_PORT) if hosts else iter(free_ports(nodes + masters))
    node_hosts = list(itertools.islice(itertools.cycle(hosts or [THIS_MACHINE]), nodes))
    return "".join(
        [
            HEADER,
            CLUSTER,
            access,
            NODES,
            *(_server(f"node n{n}", host, ports) for n, host in enumerate(node_hosts, 1)),
            SEVERAL_MASTERS if masters > 1 else MASTER,
            *(
                _server(f"master m{n}", host, ports, has_election=masters > 1)
                for n, host in enumerate(node_hosts[:masters], 1)
            ),
            WORKERS,
            *(f"[worker w{n + 1}]\nnode = n{n % nodes + 1}\n" for n in range(workers)),
        ]
    )


def _server(title: str, host: Host, ports: Iterator[int], has_election: bool = False) -> str:
    lines = [f"[{title}]", f"address = {addresses.join(host.ip, next(ports))}"]
    lines += [f"election = {addresses.join(host.ip, next(ports))}"] if has_election else []
    lines += [f"host = {host.name}"] if host.name != host.ip else []
    return "\n".join([*lines, ""])


def find_hosts(names: Iterable[str]) -> list[Host]:
    """Resolve host names or IP addresses, and raise `RequestError` if a host can't be used."""
    hosts = [Host(name, _ip_of(name)) for name in names]
    for number, host in enumerate(hosts):
        if same := [other.name for other in hosts[:number] if other.ip == host.ip]:
            raise RequestError(f"{same[0]} and {host.name} are the same host, {host.ip}")
    local = [host for host in hosts if is_loopback(host)]
    if local and len(local) < len(hosts):
        raise RequestError(
            f"{local[0].name} has the loopback address {local[0].ip} here, which other hosts can't "
            "reach; write its IPv4 address in your network"
        )
    return hosts


def is_loopback(host: Host) -> bool:
    return ipaddress.ip_address(host.ip).is_loopback


def _ip_of(name: str) -> str:
    try:
        ip = name if addresses.ip_of(name) else socket.gethostbyname(name_of(name))
        check_reach(addresses.join(ip, FIRST_PORT))
    except OSError as error:
        raise RequestError(
            f"host {name!r} has no address here ({error.strerror}); write its IPv4 address"
        ) from None
    except ValueError as error:
        raise RequestError(f"host {name!r}: {error}") from None
    return ip
