"""Finds the cluster that a URL or a configuration file names, and shares one client for it."""

import os
from functools import lru_cache
from pathlib import Path

from dynamo import config, keyfiles
from dynamo.config.from_key import load_for_client
from dynamo.errors import RequestError
from dynamo.net.client import Client
from dynamo.system import lookup

LocalPath = str | os.PathLike[str]

_clients: dict[tuple[object, ...], Client] = {}


def address_in(url: str) -> str:
    """Return the host:port in a `dynamo://` URL, or "" if there is none.

    >>> address_in("dynamo://localhost:7401/a"), address_in("dynamo:///a"), address_in("/a")
    ('localhost:7401', '', '')
    """
    scheme, _, rest = url.partition("://")
    address = rest.partition("/")[0] if scheme == "dynamo" else ""
    if address and ":" not in address:
        raise RequestError(
            f"{url!r} names no node: write three slashes, dynamo:///{rest}, for the cluster in "
            "cluster.ini, or dynamo://host:port/path"
        )
    return address


def config_path(path: LocalPath | None) -> Path:
    return Path(path or os.environ.get(config.ENVIRONMENT) or "cluster.ini").absolute()


def client_of_config(path: Path, key: LocalPath | None) -> Client:
    cluster = _cluster(path, key)
    addresses = tuple(cluster.node_addresses.values())
    return client_of_nodes(addresses, key_for(path, key), cluster.timeout_s, cluster.required_name)


def key_for(path: Path, key: LocalPath | None) -> LocalPath:
    """Return `key` if it is given, or else the key file for the cluster.ini at `path`."""
    return _cluster(path, key).client_key if key is None else key


def client_of_nodes(
    addresses: tuple[str, ...], key: LocalPath | None, timeout_s: float = 10.0, name: str = ""
) -> Client:
    """Return this process's shared client for a cluster. A forked child creates its own."""
    cluster = (os.getpid(), addresses, key, os.environ.get(keyfiles.ENVIRONMENT), timeout_s, name)
    if cluster not in _clients:
        client = Client(addresses, key=key, silence_s=timeout_s, cluster=name)
        if _clients.setdefault(cluster, client) is not client:  # another thread was faster
            client.close()
    return _clients[cluster]


def _cluster(path: Path, key: LocalPath | None) -> config.ClusterConfig:
    status = lookup.status(path) if lookup.is_visible(path) else None
    return _load(path, status.st_mtime_ns) if status else load_for_client(path, key)


@lru_cache(maxsize=1)
def _load(path: Path, modified_ns: int) -> config.ClusterConfig:
    """Load a cluster.ini. `modified_ns` only serves to invalidate the cache."""
    return config.load(path)
