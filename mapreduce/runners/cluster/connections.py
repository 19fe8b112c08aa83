"""Connections to the masters and the store of a cluster, shared by several objects."""

import os
import weakref
from concurrent.futures import Future
from pathlib import Path
from typing import Any

from dynamo import keyfiles
from dynamo.config import ClusterConfig
from dynamo.config.from_key import load_for_client
from dynamo.errors import ConfigError
from dynamo.finalizers import in_a_thread
from dynamo.net.client import Client
from dynamo.net.transport.hub import HubThread
from dynamo.net.transport.sockets import SocketContext
from mapreduce.cluster.connection import Connection

LocalPath = str | os.PathLike[str]


def configuration(path: LocalPath, key: LocalPath | None = None) -> ClusterConfig:
    """The configuration for a client. Raises `ConfigError` if the file is not valid."""
    is_path = isinstance(path, str | os.PathLike)
    if not is_path or (":" in str(path) and not Path(path).exists()):
        raise ConfigError(f"{path!r} is not a cluster.ini: name the file that has the addresses")
    return load_for_client(path, key)


class Connections:
    """Connections to a cluster, with a key as for `Cluster`. They are closed when this object is
    garbage-collected; `store` only when nobody else has it. Raises `ConfigError` if the cluster has
    no master."""

    def __init__(self, config: ClusterConfig, key: LocalPath | None = None) -> None:
        if not config.masters:
            raise ConfigError(f"{config.path}: no [master NAME], and so no jobs; add one")
        self.config = config
        key = config.client_key if key is None else key
        self.person = keyfiles.person(key)
        name = self.config.required_name
        self.master = Connection(self.config.master_addresses.values(), key=key, cluster=name)
        addresses = list(self.config.node_addresses.values())
        self.store: Client = _SelfClosingClient(
            addresses, silence_s=self.config.timeout_s, key=key, cluster=name
        )
        self._close = weakref.finalize(self, in_a_thread, self.master.close)

    @property
    def is_open(self) -> bool:
        return self._close.alive

    def close(self) -> None:
        in_a_thread(self.store.close)
        self._close()


class _SelfClosingClient(Client):
    """A client that is closed when it is garbage-collected."""

    def __init__(self, addresses: list[str], **options: Any) -> None:
        super().__init__(addresses, **options)
        weakref.finalize(self, in_a_thread, _close, self._hub, self._context)

    def _begin(self, *args: Any, **options: Any) -> "Future[Any]":
        future = super()._begin(*args, **options)
        future.add_done_callback(lambda _: self)  # a request in flight keeps the client alive
        return future


def _close(hub: HubThread, context: SocketContext) -> None:
    if hub.close():
        context.destroy(linger=0)
