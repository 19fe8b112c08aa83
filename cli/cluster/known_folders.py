"""The folders from which `mapreduce up` or `restart` has started this machine's nodes.

`up --ssh` consults them, so that it does not start an empty twin of a cluster in another folder.
Each node address has one file in the user's state folder. The file lists one folder per cluster,
because clusters with different keys may take turns at one address.
"""

import os
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import quote

import msgspec

from dynamo import keyfiles
from dynamo.config import ClusterConfig, NodeConfig
from dynamo.errors import UNDECODABLE, ConfigError
from dynamo.system import atomic, lookup
from mapreduce.cluster.launch import cluster_keys
from mapreduce.cluster.launch.cluster_processes import Say


class KnownFolder(msgspec.Struct, frozen=True):
    """The absolute paths with which a node was started."""

    folder: str
    """The folder that contains cluster.ini."""
    data: str
    key_file: str

    def live_keys(self) -> set[str]:
        """Return the cluster's present and past public keys, or none if its data or key is gone."""
        if not (lookup.entries(self.data) and lookup.exists(self.key_file)):
            return set()
        key = keyfiles.decode(Path(self.key_file).read_bytes())
        return cluster_keys.lineage(key) if key else set()


def remember(config: ClusterConfig, host: str, warn: Say) -> None:
    """Record the folder of the nodes on `host`, in place of the same cluster's earlier folder.

    A cluster without keys is not recorded, because nothing identifies it.
    """
    if config.keys is None:
        return
    try:
        for node in _nodes_on(config, host):
            current = KnownFolder(
                folder=lookup.real_path(config.path.parent),
                data=lookup.real_path(node.data),
                key_file=lookup.real_path(config.keys / keyfiles.SERVER_KEY),
            )
            _record(node, current)
    except OSError as error:
        warn(
            f"warning: this host can't remember the cluster's folder for `up --ssh`: {error}; "
            "XDG_STATE_HOME can name another place"
        )


def _record(node: NodeConfig, current: KnownFolder) -> None:
    try:
        before = _read(node)
    except ConfigError:  # a damaged file is replaced
        before = []
    our_keys = current.live_keys()
    others = [old for old in before if (keys := old.live_keys()) and keys.isdisjoint(our_keys)]
    if before != [*others, current]:
        _file(node).parent.mkdir(parents=True, exist_ok=True)
        atomic.write(_file(node), msgspec.json.encode([*others, current]))


def elsewhere(config: ClusterConfig, host: str) -> Iterator[KnownFolder]:
    """Yield the other folders from which nodes with the addresses of `host` were started.

    A folder is left out if its node used the same data folder as the node in `config`.
    """
    folder = lookup.real_path(config.path.parent)
    for node in _nodes_on(config, host):
        data = lookup.real_path(node.data)
        for known in _read(node):
            if lookup.real_path(known.folder) != folder and lookup.real_path(known.data) != data:
                yield known


def _nodes_on(config: ClusterConfig, host: str) -> list[NodeConfig]:
    return [node for node in config.nodes if node.host == host]


def _read(node: NodeConfig) -> list[KnownFolder]:
    path = _file(node)
    if not lookup.exists(path):
        return []
    try:
        return msgspec.json.decode(path.read_bytes(), type=list[KnownFolder])
    except UNDECODABLE:
        raise ConfigError(
            f"{path} is damaged, so the usual folder of node {node.name} is not known; set "
            f"`folder` in [host {node.host}], or delete the file"
        ) from None


def _file(node: NodeConfig) -> Path:
    home = Path(os.environ.get("XDG_STATE_HOME", ""))
    if not home.is_absolute():  # XDG requires that a relative path is ignored
        home = Path(os.path.expanduser("~/.local/state"))  # noqa: PTH111 - it never raises
    return home / "dynamo-mapreduce" / "nodes" / f"{quote(node.address, safe=':')}.json"
