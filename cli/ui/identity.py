"""Which access key a dashboard uses, and who may receive a link to it.

A background dashboard records its key's name, role and path in <data>/run/ui-ADDRESS.identity.
The file is not deleted when the dashboard stops, so that the next start can be compared with it.
"""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

import msgspec

from dynamo import keyfiles
from dynamo.config import ClusterConfig
from dynamo.errors import UNDECODABLE, RequestError
from dynamo.keyfiles import KeyFile, Role
from dynamo.system import atomic
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses, Say


class Identity(msgspec.Struct, frozen=True):
    """The public facts about the key with which the process `pid` acts."""

    name: str
    role: Role
    path: str
    pid: int

    @classmethod
    def of(cls, key: KeyFile) -> "Identity":
        return cls(key.name, key.role, key.path, os.getpid())

    def __str__(self) -> str:
        if self.role is Role.SERVER:
            return "the servers' key"
        return f"the key of {self.name} ({self.role})"

    def exceeds(self, other: "Identity") -> bool:
        """Return whether a dashboard with this key can do anything that `other` can't."""
        if other.role.includes(Role.ADMIN):  # no page needs more than this role
            return False
        if self.role is other.role is Role.USER:  # users control only their own jobs
            return self.name != other.name
        return not other.role.includes(self.role)


UNKNOWN = Identity("server", Role.SERVER, "", 0)
"""What is assumed about a dashboard that has not recorded its key."""


def configured_key(config: ClusterConfig) -> KeyFile | None:
    """Read the file `ui_key`, or return None if cluster.ini has no such setting."""
    if config.ui_key is None:
        return None
    if config.keys is None:
        raise RequestError(
            f"{config.path} has `ui_key` but no `keys`, so nothing would limit the dashboard; run "
            "`mapreduce keys init`, or remove `ui_key`"
        )
    return keyfiles.read(config.ui_key)


def record(config: ClusterConfig, address: str, key: KeyFile) -> None:
    """Record that this process is the background dashboard at `address`, and uses `key`."""
    atomic.write(_file(config, address), msgspec.json.encode(Identity.of(key)))


def of_running(config: ClusterConfig, address: str) -> Identity | None:
    """Return the identity of the background dashboard at `address`, or None if none runs."""
    for server, process in ClusterProcesses(config).running().items():
        if (server.kind, server.name) == ("ui", address):
            recorded = _recorded(config, address)
            return recorded if recorded and recorded.pid == process.pid else UNKNOWN
    return None


def why_no_link(config: ClusterConfig, dashboard: Identity) -> str:
    """Return why this command may not print a link to a dashboard, or "" if it may."""
    if config.keys is None or not os.environ.get(keyfiles.ENVIRONMENT):
        return ""
    own = Identity.of(keyfiles.read(config.client_key))
    if not dashboard.exceeds(own):
        return ""
    uses = "may use any key" if dashboard is UNKNOWN else f"uses {dashboard}"
    return (
        f"the dashboard {uses}, so its link would give more rights than {keyfiles.ENVIRONMENT}, "
        f"{own}; start a dashboard with your key on another port: `mapreduce ui HOST:PORT`"
    )


def key_to_keep(config: ClusterConfig) -> str:
    """Return the path of the user's key with which the dashboard last ran, or "" if none."""
    last = _last(config)
    return last.path if last and last.role is not Role.SERVER else ""


@contextlib.contextmanager
def watched(config: ClusterConfig, say: Say) -> Iterator[None]:
    """Warn if the dashboard may have gained rights in the block, which starts servers."""
    before = _last(config)
    yield
    now = of_running(config, config.ui) if config.keys and config.ui else None
    if now is None or config.ui_key is not None:
        return
    if before is UNKNOWN and now is not UNKNOWN:
        say(
            f"warning: the dashboard now uses {now}, and its previous key is not known; to choose "
            "its key, set `ui_key` in cluster.ini"
        )
    elif before and now.exceeds(before):
        say(
            f"warning: the dashboard now uses {now} instead of {before}; to keep that key, add "
            f"`ui_key = {before.path}` to [cluster] in cluster.ini, and restart the dashboard"
        )


def warn_before_ssh(config: ClusterConfig, say: Say) -> None:
    """Warn if DYNAMO_KEY seems to limit the dashboard, because ssh does not pass it on."""
    if config.ui and not config.ui_key and why_no_link(config, UNKNOWN):
        say(
            f"warning: {keyfiles.ENVIRONMENT} does not apply on other hosts, so a dashboard that "
            "starts there uses the servers' key; to choose its key, set `ui_key` in cluster.ini"
        )


def _last(config: ClusterConfig) -> Identity | None:
    """Return the identity with which the dashboard of cluster.ini runs, or last ran."""
    if not (config.keys and config.ui):
        return None
    return of_running(config, config.ui) or _recorded(config, config.ui)


def _recorded(config: ClusterConfig, address: str) -> Identity | None:
    try:
        return msgspec.json.decode(_file(config, address).read_bytes(), type=Identity)
    except FileNotFoundError:
        return None
    except UNDECODABLE:
        return UNKNOWN


def _file(config: ClusterConfig, address: str) -> Path:
    return config.data / "run" / f"ui-{address}.identity"
