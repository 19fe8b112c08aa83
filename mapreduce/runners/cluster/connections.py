"""Connections to the masters and the store of a cluster, shared by several objects."""

import os
import weakref
from pathlib import Path

from dynamo import keyfiles
from dynamo.config.from_key import load_for_client
from dynamo.errors import ConfigError
from dynamo.finalizers import in_a_thread
from dynamo.net.client import Client
from mapreduce.cluster.connection import Connection


class Connections:
    """Connections to the cluster in the configuration file `path`, with a key as for `Cluster`.
    They are closed when this object is garbage-collected. Raises `ConfigError` if the file is not
    valid or has no master."""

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
        key = keyfiles.of_cluster(self.config.keys) if key is None else key
        self.person = keyfiles.person(key)
        name = self.config.required_name
        self.master = Connection(self.config.master_addresses.values(), key=key, cluster=name)
        addresses = list(self.config.node_addresses.values())
        self.store = Client(addresses, timeout_s=self.config.timeout_s, key=key, cluster=name)
        self._close = weakref.finalize(self, in_a_thread, _close, self.store, self.master)

    @property
    def is_open(self) -> bool:
        return self._close.alive

    def close(self) -> None:
        self._close()


def _close(store: Client, master: Connection) -> None:
    store.close()
    master.close()
