"""A running cluster with access keys, and helpers that act as its users."""

import contextlib
import io
from pathlib import Path
from typing import NamedTuple

from dynamo import files, keyfiles, users
from dynamo.config import ClusterConfig
from dynamo.keyfiles import Role
from dynamo.net.client import Client
from dynamo.net.transport.sockets import new_key
from mapreduce.cluster.connection import Connection
from mapreduce.cluster.launch.cluster_keys import SETTING
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.loopback import write_config
from tests.support.running import running
from tests.support.waiting import DEADLINE_S, wait_until


class KeyedCluster(NamedTuple):
    config: ClusterConfig
    processes: ClusterProcesses
    folder: Path

    @property
    def nodes(self) -> list[str]:
        return [node.address for node in self.config.nodes]

    @property
    def masters(self) -> list[str]:
        return [master.address for master in self.config.masters]

    @property
    def server_key(self) -> str:
        return str(self.folder / "keys" / keyfiles.SERVER_KEY)

    def client(self, key: str) -> Client:
        return Client(self.nodes, key=key, timeout_s=DEADLINE_S)

    def add(self, name: str, role: Role) -> str:
        """Add a user, wait until all servers accept the new key, and return the key file's path."""
        servers = keyfiles.read(self.server_key).servers
        path = self.folder / f"{name}.key"
        keyfiles.write(path, new_key(name, role, cluster="test", servers=servers))
        with self.client(self.server_key) as store:
            users.add(store, keyfiles.read(path))
        wait_until(lambda: self._is_known(str(path)), f"the servers to know {name}")
        return str(path)

    def _is_known(self, path: str) -> bool:
        """True if each server answers a client with this key."""
        with contextlib.closing(Connection(self.masters, key=path)) as master:
            if len(master.leader_infos()) < len(self.masters):
                return False
        with self.client(path) as store:
            return all(isinstance(status, dict) for status in store.status().values())


@contextlib.contextmanager
def started(folder, settings=SETTING, **options):
    config = write_config(
        folder, nodes=1, masters=1, workers=1, slots=1, settings=settings, **options
    )
    with running(config) as servers:
        yield KeyedCluster(config, servers, folder)


def environment(cluster):
    return {"DYNAMO_KEY": f"{cluster.folder}/ann.key", "DYNAMO_CONFIG": str(cluster.config.path)}


def put(person, path, content):
    files.write(person.store, path, io.BytesIO(content))
