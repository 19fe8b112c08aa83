"""The configuration of a client that has a key file and no cluster.ini."""

import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from dynamo import keyfiles
from dynamo.config import ENVIRONMENT, keys
from dynamo.config.loading import defaults, load
from dynamo.config.model import ClusterConfig, MasterConfig, NodeConfig
from dynamo.errors import ConfigError
from dynamo.keyfiles import Addresses, KeyFile, Place
from dynamo.system import lookup

NO_FOLDER = Path(os.devnull)
"""A placeholder for the servers' data folders, which a key file does not specify."""


def addresses_of(config: ClusterConfig) -> Addresses:
    """Return the cluster name, timeout and server addresses to store in a new key file."""
    return Addresses(
        cluster=config.name,
        timeout_s=config.timeout_s,
        nodes=_places(config.nodes),
        masters=_places(config.masters),
    )


def load_for_client(
    path: str | os.PathLike[str], key: str | os.PathLike[str] | None = None
) -> ClusterConfig:
    """Load a cluster.ini, or fall back to the server addresses in a key file.

    The fallback applies only if `path` is cluster.ini in the current folder and does not exist.
    `key` defaults to this process's key file.
    """
    is_default = Path(path).absolute() == Path("cluster.ini").absolute()
    key_file = keyfiles.chosen(key) if is_default and not lookup.is_visible(path) else None
    return _config_of(key_file) if key_file else load(path)


def check_environment_path() -> None:
    """Raise `ConfigError` if DYNAMO_CONFIG names a file that does not exist."""
    with suppress(OSError):  # the file may exist, and `load` reports why it can't be read
        if (path := os.environ.get(ENVIRONMENT)) and not lookup.lexists(path):
            raise ConfigError(
                f"{path}: no such file; this path comes from the environment variable "
                f"{ENVIRONMENT}: correct or unset the variable"
            ) from None


def _places(servers: Iterable[NodeConfig | MasterConfig]) -> tuple[Place, ...]:
    return tuple(Place(server.name, server.address, server.host, server.zone) for server in servers)


def _config_of(key: KeyFile) -> ClusterConfig:
    path = Path(key.path)
    known = key.addresses
    if known is None:
        raise ConfigError(
            f"cluster.ini: no such file, and {path} has no addresses; get a copy of cluster.ini, "
            "or a new key file from `mapreduce keys add`"
        )
    own = {"name": known.cluster, "timeout_s": known.timeout_s, "keys": path.parent}
    return ClusterConfig(
        path=path,
        **defaults(len(known.nodes)) | own | {"data": NO_FOLDER},
        nodes=tuple(
            NodeConfig(n.name, _address(path, n), NO_FOLDER, n.host, zone=n.zone)
            for n in known.nodes
        ),
        masters=tuple(
            MasterConfig(m.name, _address(path, m), "", NO_FOLDER, m.host, zone=m.zone)
            for m in known.masters
        ),
        workers=(),
        hosts=(),
        is_from_key=True,
    )


def _address(path: Path, place: Place) -> str:
    try:
        return keys.address(place.address)
    except ValueError as error:
        raise ConfigError(f"{path}: the address of {place.name}: {error}") from None
