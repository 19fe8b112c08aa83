"""Connections to the masters and the store of a cluster, shared by several objects."""

import contextlib
import functools
import os
import sys
import threading
import weakref
from collections.abc import Callable
from pathlib import Path

from dynamo import keyfiles, users
from dynamo.config import ENVIRONMENT, ClusterConfig
from dynamo.config.from_key import check_environment_path, load_for_client
from dynamo.errors import ConfigError, DynamoError
from dynamo.net.client import Client
from dynamo.net.transport.hub import in_a_hub
from dynamo.system import lookup
from dynamo.system.finalizers import in_a_thread
from mapreduce.cluster.connection import Connection
from mapreduce.cluster.worker.turns import MastersTurns

LocalPath = str | os.PathLike[str]


DEFAULT_FILE = "cluster.ini"
KEPT_S = 600.0
"""How long a program keeps its cached connections after the start of its last job."""
CHECK_S = 1.0
"""Connections that don't answer in this time are replaced."""

_kept: dict[tuple[int, Path], tuple["Connections", threading.Timer]] = {}
"""The cached connections and their expiry timers, by process id and configuration file."""
_locks: dict[int, threading.Lock] = {}
"""Locks for updates of `_kept`, by process id, because a fork may copy a lock that is held."""


def kept(path: LocalPath | None) -> "Connections":
    """Return cached connections that the program's jobs and threads share. Don't close them.

    The connections are replaced after a fork, when the configuration or key has changed, and
    when they receive no answer, for example because another cluster now has the addresses.
    """
    config = configuration(path)
    cache_key = os.getpid(), config.path.absolute()
    connections, _ = _kept.get(cache_key, (None, None))
    if not (connections and connections.can_serve(config)):
        connections = Connections(config)  # the old ones close when their last result is gone
    _keep(cache_key, connections)
    return connections


def _keep(cache_key: tuple[int, Path], connections: "Connections") -> None:
    """Cache the connections for `KEPT_S`, and cancel the timer of the entry that they replace."""
    timer = threading.Timer(KEPT_S, _kept.pop, (cache_key, None))
    timer.daemon = True
    with _locks.setdefault(os.getpid(), threading.Lock()):
        _, old_timer = _kept.get(cache_key, (None, None))
        _kept[cache_key] = connections, timer
    if old_timer:
        old_timer.cancel()
    timer.start()


def configuration(path: LocalPath | None, key: LocalPath | None = None) -> ClusterConfig:
    """Load a client's configuration. Raises `ConfigError` if the file is not valid."""
    if path is None:
        return _default_configuration(key)
    is_path = isinstance(path, str | os.PathLike)
    if not is_path or (":" in str(path) and not lookup.exists(Path(path))):
        raise ConfigError(f"{path!r} is not a cluster.ini: name the file that has the addresses")
    return _loaded(path, key)


def _default_configuration(key: LocalPath | None) -> ClusterConfig:
    """Load the configuration from ./cluster.ini or the key file, or else from DYNAMO_CONFIG.

    Commands prefer the variable. Programs don't, because an existing program that relies on
    cluster.ini must not move to another cluster.
    """
    named = os.environ.get(ENVIRONMENT)
    try:
        config = _loaded(DEFAULT_FILE, key)
    except ConfigError:
        if not named or lookup.is_visible(DEFAULT_FILE):
            raise
        check_environment_path()
        return _loaded(named, key)
    with contextlib.suppress(ConfigError):
        if named and _loaded(named, key).master_addresses != config.master_addresses:
            _warn_once(
                f"warning: this program uses the cluster of {config.path}, but commands use that "
                f"of {named} ({ENVIRONMENT}); name the one that you mean with cluster="
            )
    return config


def _loaded(path: LocalPath, key: LocalPath | None) -> ClusterConfig:
    file = Path(path)
    if not os.access(file, os.R_OK) or not lookup.is_file(file):
        return load_for_client(path, key)
    return _parsed(file, file.parent.resolve(), file.read_bytes())


@functools.lru_cache(4)
def _parsed(file: Path, folder: Path, text: bytes) -> ClusterConfig:
    """Parse a configuration file, with a cache because parsing would slow down short actions.

    `folder` and `text` serve only as part of the cache key.
    """
    return load_for_client(file)


@functools.cache
def _warn_once(line: str) -> None:
    print(line, file=sys.stderr)


class Connections:
    """The connections to a cluster's masters and store. `key` is as for `Cluster`.

    They are closed when this object is garbage-collected, except that `store` remains open
    while it is referenced elsewhere. Raises `ConfigError` if the cluster has no master.
    """

    def __init__(self, config: ClusterConfig, key: LocalPath | None = None) -> None:
        if not config.masters:
            raise ConfigError(f"{config.path}: no [master NAME], and so no jobs; add one")
        self.config = config
        key = config.client_key if key is None else key
        self._key = keyfiles.chosen(key)
        self.person = keyfiles.person(key)
        self._busy: set[threading.Thread] = set()
        name = self.config.required_name
        self.master = Connection(self.config.master_addresses.values(), key=key, cluster=name)
        key_path = str(Path(self._key.path).absolute()) if self._key else ""
        self.turns = MastersTurns(tuple(self.master.addresses), key_path, name)
        addresses = list(self.config.node_addresses.values())
        self.store = Client(addresses, silence_s=self.config.timeout_s, key=key, cluster=name)
        self._close = weakref.finalize(self, in_a_thread, self.master.close)

    @property
    def is_open(self) -> bool:
        return self._close.alive

    def can_serve(self, config: ClusterConfig) -> bool:
        """Return whether these connections match `config` and still answer a test request."""
        if (self.config, self._key) != (config, keyfiles.chosen(config.client_key)):
            return False
        try:
            self.store.get(users.KEY, r=1, timeout_s=CHECK_S)
        except DynamoError:
            return False
        return True

    def in_background(self, work: Callable[[], object]) -> None:
        """Start `work` in a thread that `close` and interpreter exit wait for.

        This method is safe to call from any thread or finalizer.
        """
        # Once the interpreter is shutting down, it doesn't wait for new threads.
        if not threading.main_thread().is_alive():
            in_a_thread(work)
            return
        thread = threading.Thread(target=work, daemon=False)
        thread.start()
        self._busy.add(thread)
        self._busy.difference_update([other for other in list(self._busy) if not other.is_alive()])

    def close(self) -> None:
        if in_a_hub():
            in_a_thread(self._close_store)
        else:
            self._close_store()
        self._close()

    def _close_store(self) -> None:
        for thread in self._busy - {threading.current_thread()}:
            thread.join()
        self.store.close()
