"""Connections to the masters and the store of a cluster, shared by several objects."""

import os
import weakref
from concurrent.futures import Future
from pathlib import Path
from typing import Any

from dynamo import keyfiles
from dynamo.config.from_key import load_for_client
from dynamo.errors import ConfigError
from dynamo.finalizers import in_a_thread
from dynamo.net.client import Client
from dynamo.net.transport.hub import HubThread
from dynamo.net.transport.sockets import SocketContext
from mapreduce.cluster.connection import Connection


class Connections:
    """Connections to the cluster in the configuration file `path`, with a key as for `Cluster`.
    They are closed when this object is garbage-collected; `store` only when nobody else has it.
    Raises `ConfigError` if the file is not valid or has no master."""

    def __init__(
        self, path: str | os.PathLike[str], key: str | os.PathLike[str] | None = None
    ) -> None:
        is_path = isinstance(path, str | os.PathLike)
        if not is_path or (":" in str(path) and not Path(path).exists()):
            raise ConfigError(
                f"{path!r} is not a cluster.ini: name the file that has the addresses"
            )
        self.config = load_for_client(path, key)
        if not self.config.masters:
            raise ConfigError(f"{self.config.path}: no [master NAME], and so no jobs; add one")
        key = self.config.client_key if key is None else key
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
