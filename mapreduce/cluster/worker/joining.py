"""Lets a worker join without a cluster.ini, by writing a temporary one from a master's settings.

A file is needed because tasks find their cluster through it, for URLs such as dynamo:///a. Loading
the file also validates the worker's own settings, like those of any other worker.
"""

import re
import secrets
import socket
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import gevent
import msgspec

from dynamo import addresses, keyfiles, release
from dynamo.config import ClusterConfig, load
from dynamo.errors import ConfigError
from dynamo.keyfiles import KeyFile
from dynamo.net.identity import Incompatible
from mapreduce.cluster.connection import Connection
from mapreduce.cluster.description import Description

KEEP_S = 1.0
"""How often a worker checks that its temporary cluster.ini and key link still exist."""


def new_name() -> str:
    """Return a worker name: the host name plus a random suffix, as workers may share a host."""
    machine = re.sub(r"[^A-Za-z0-9-]", "", socket.gethostname().partition(".")[0]).strip("-")
    return f"{machine[:50] or 'worker'}-{secrets.token_hex(3)}"


@contextmanager
def joined(
    masters: Sequence[str], name: str, settings: Mapping[str, str], key: KeyFile | None
) -> Iterator[ClusterConfig]:
    """Fetch the cluster's settings from any of `masters`, and yield a temporary configuration.

    Its only worker is `name`, whose section contains `settings`. Raises `DynamoError` if no
    master answers, or if a setting is wrong.
    """
    with closing(Connection(masters, key=key.path if key else "")) as connection:
        address, answer = connection.describe()
    version = answer.get("version", "")
    theirs = {"worker": answer["protocol"]}
    if reason := release.mismatch(f"the master at {address}", version, theirs, "this worker"):
        raise Incompatible(reason)
    cluster = msgspec.convert(answer, Description)
    defaults = {"node": next(iter(cluster.nodes)), "host": "joined"}
    if cluster.sandboxed:  # without a sandbox, any user's task could read the servers' key
        defaults["sandbox"] = "bwrap"
    with tempfile.TemporaryDirectory(prefix="mapreduce-worker-") as folder:
        path = Path(folder, "cluster.ini")
        sections = _sections(cluster, has_key=key is not None)
        text = _text({**sections, f"worker {name}": {**defaults, **settings}})
        _provide(path, text, key)
        try:
            config = load(path)
        except ConfigError as error:
            raise ConfigError(re.sub(rf"^{re.escape(str(path))}:\d+: ", "", str(error))) from None
        keeping = gevent.spawn(_keep, path, text, key)
        try:
            yield config
        finally:
            keeping.kill()


def _provide(path: Path, text: str, key: KeyFile | None) -> None:
    """Create the worker's cluster.ini and the link to its key, unless they exist."""
    path.parent.mkdir(0o700, parents=True, exist_ok=True)
    with suppress(FileExistsError), path.open("x") as file:
        file.write(text)
    with suppress(FileExistsError):
        if key:
            path.with_name(keyfiles.SERVER_KEY).symlink_to(key.path)


def _keep(path: Path, text: str, key: KeyFile | None) -> None:
    """Recreate the configuration files if a /tmp cleaner deletes them, as new tasks read them."""
    while True:
        gevent.sleep(KEEP_S)
        with suppress(OSError):
            _provide(path, text, key)


def own_host(config: ClusterConfig) -> str:
    """Return the IP address from which this machine reaches the store, or "" if unknown.

    If a node has the same address, the master prefers this worker for that node's data.
    """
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
    # Only nodes use these settings, so use placeholders that are valid for any cluster.
    sections["cluster"] |= {"partitions": "65536", "reap_after_s": "0"}
    for kind, servers in (("node", cluster.nodes), ("master", cluster.masters)):
        for server, address in servers.items():
            # Nothing listens here, but setting `listen` allows `address` to be a host name.
            sections[f"{kind} {server}"] = {"address": address, "listen": "127.0.0.1"}
    for node in cluster.nodes:  # avoid a clash with the data folder of a master of the same name
        sections[f"node {node}"]["data"] = f"nodes/{node}"
    for master, election in cluster.elections.items():
        sections[f"master {master}"]["election"] = election
    return sections


def _text(sections: Mapping[str, Mapping[str, str]]) -> str:
    return "".join(
        f"[{title}]\n" + "".join(f"{key} = {value}\n" for key, value in keys.items())
        for title, keys in sections.items()
    )
