"""How a worker without a cluster.ini joins: it asks a master, and writes a temporary one.

A file is needed because tasks find their cluster through it, for URLs such as dynamo:///a. It also
has the worker's own settings checked like those of any other worker.
"""

import re
import secrets
import socket
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from pathlib import Path

import msgspec

from dynamo import addresses, keyfiles
from dynamo.config import ClusterConfig, load
from dynamo.errors import ConfigError
from dynamo.keyfiles import KeyFile
from dynamo.net import wire
from dynamo.net.identity import Incompatible, other_version
from mapreduce.cluster.connection import Connection
from mapreduce.cluster.description import Description


def new_name() -> str:
    """The machine's name and a random part: several workers may start on one machine."""
    machine = re.sub(r"[^A-Za-z0-9-]", "", socket.gethostname().partition(".")[0]).strip("-")
    return f"{machine[:50] or 'worker'}-{secrets.token_hex(3)}"


@contextmanager
def joined(
    masters: Sequence[str], name: str, settings: Mapping[str, str], key: KeyFile | None
) -> Iterator[ClusterConfig]:
    """The cluster of any of `masters` (host:port), with the only worker `name`. `settings` are keys
    of its section. Raises `DynamoError` if no master answers, or if a setting is wrong."""
    with closing(Connection(masters, key=key.path if key else "")) as connection:
        address, answer = connection.describe()
    if answer["protocol"] != wire.VERSION[0]:
        raise Incompatible(other_version(address, answer["protocol"], wire.VERSION[0]))
    cluster = msgspec.convert(answer, Description)
    own = {"node": next(iter(cluster.nodes)), "host": "joined"}
    if cluster.sandboxed:  # else this worker would let every user read the servers' key
        own["sandbox"] = "bwrap"
    with tempfile.TemporaryDirectory(prefix="mapreduce-worker-") as folder:
        path = Path(folder, "cluster.ini")
        if key:
            Path(folder, keyfiles.SERVER_KEY).symlink_to(key.path)
        sections = _sections(cluster, has_key=key is not None)
        path.write_text(_text({**sections, f"worker {name}": {**own, **settings}}))
        try:
            config = load(path)
        except ConfigError as error:
            raise ConfigError(re.sub(rf"^{re.escape(str(path))}:\d+: ", "", str(error))) from None
        yield config


def own_host(config: ClusterConfig) -> str:
    """The address from which this machine calls the store, "" if unknown. If a node has the same,
    the master prefers this worker for that node's data."""
    for address in config.node_addresses.values():
        try:
            with socket.socket(addresses.family(address), socket.SOCK_DGRAM) as unused:
                unused.connect(addresses.split(address))  # chooses a route, and sends nothing
                return str(unused.getsockname()[0])
        except OSError:
            continue
    return ""


def _sections(cluster: Description, *, has_key: bool) -> dict[str, dict[str, str]]:
    access = {"keys": "."} if has_key else {"trusted_network": "yes"}
    sections = {"cluster": {"name": cluster.name, "timeout_s": str(cluster.timeout_s), **access}}
    # Keys that only nodes use get values that fit every cluster.
    sections["cluster"] |= {"partitions": "65536", "reap_after_s": "0"}
    for kind, servers in (("node", cluster.nodes), ("master", cluster.masters)):
        for server, address in servers.items():
            # With `listen`, an address may be a name. Nothing listens here.
            sections[f"{kind} {server}"] = {"address": address, "listen": "127.0.0.1"}
    for node in cluster.nodes:  # a master may have the same name
        sections[f"node {node}"]["data"] = f"nodes/{node}"
    for master, election in cluster.elections.items():
        sections[f"master {master}"]["election"] = election
    return sections


def _text(sections: Mapping[str, Mapping[str, str]]) -> str:
    return "".join(
        f"[{title}]\n" + "".join(f"{key} = {value}\n" for key, value in keys.items())
        for title, keys in sections.items()
    )
