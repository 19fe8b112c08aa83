"""Creates a cluster's key folder with `server.key`, and the cluster.ini setting that names it.

`server.key` grants full access, so only its owner may read it, and git is told to ignore it.
The file counts its own changes, so that an outdated copy can be recognized.
"""

import re
import shutil
import time
from pathlib import Path

from msgspec.structs import replace

from dynamo import keyfiles
from dynamo.config import ClusterConfig
from dynamo.config.sections import read_sections
from dynamo.errors import ConfigError
from dynamo.keyfiles import KeyFile
from dynamo.system import atomic, lookup

SETTING = f"keys = {keyfiles.FOLDER}"
ROLLING_S = 30 * 86400.0
"""How long servers still accept unencrypted connections while a running cluster adopts keys."""


def create(folder: Path, cluster: str, rolling: bool = False) -> None:
    """Create `folder` with a key for the servers of `cluster`.

    With `rolling`, the servers also accept clients without keys for a while. An existing key
    is kept, so that an interrupted call can be repeated.
    """
    from dynamo.net.transport.sockets import new_key  # slow to import

    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    ignored = folder / ".gitignore"
    rules = ignored.read_bytes().splitlines() if lookup.exists(ignored) else []
    if rules[-1:] != [b"*"]:
        ignored.write_bytes(b"\n".join([*rules, b"*\n"]))
    if lookup.exists(folder / keyfiles.SERVER_KEY):
        keyfiles.read(folder / keyfiles.SERVER_KEY)
    else:
        key = new_key("server", cluster=cluster)
        if rolling:
            key = replace(key, accepts_plain=True, plain_until=time.time() + ROLLING_S)
        keyfiles.write(folder / keyfiles.SERVER_KEY, key)


def create_if_missing(config: ClusterConfig) -> Path | None:
    """Create the key of a stopped cluster on one host, and return the path of the new file.

    A cluster on several hosts receives no key here, because another host may have one already.
    """
    if config.keys is None or len(config.hosts) > 1:
        return None
    path = config.keys / keyfiles.SERVER_KEY
    if lookup.lexists(path):
        return None
    create(config.keys, config.name)
    return path


def check(config: ClusterConfig) -> None:
    """Raise `ConfigError` if the servers of this machine can't use their key."""
    if config.keys is None:
        return
    path = config.keys / keyfiles.SERVER_KEY
    if not lookup.exists(path):
        removal = "remove the setting `keys`, and " if "keys" in config.given else ""
        raise ConfigError(
            f"{path}: no such file, and the servers need this key. Copy it from another host of "
            "this cluster, or make it with `mapreduce keys init`; add --rolling if the servers "
            "are running without keys. To let every account and machine that reaches the servers "
            f"use them without a key, {removal}write `trusted_network = yes` under [cluster] in "
            f"{config.path}"
        )
    keyfiles.read(path)


def next_revision(current: KeyFile, new: KeyFile) -> KeyFile:
    """Return `new` with the history that makes it the successor of the server key `current`.

    If nothing changes, as when an interrupted step is repeated, no revision is counted.
    """
    new = replace(new, revision=current.revision, replaced=current.replaced, path=current.path)
    if new == current:
        return current
    retired = () if new.public == current.public else (current.public,)
    return replace(new, revision=current.revision + 1, replaced=(*current.replaced, *retired))


def lineage(key: KeyFile) -> set[str]:
    """Return all public keys that the servers of `key` accept, or have used before."""
    return {*key.servers, *key.replaced}


def is_newer(key: KeyFile, other: KeyFile) -> bool:
    """Return whether the server key `key` is known to be a later revision of `other`.

    A higher count is not enough, because `other` may belong to another cluster, or may have been
    stored without its count.
    """
    has_used_other = other.public in (key.public, *key.replaced)
    return key.revision > other.revision and has_used_other and lineage(key) >= lineage(other)


def add_setting(path: Path) -> None:
    """Add `SETTING` to the [cluster] section of a cluster.ini, preserving all other bytes."""
    path = path.resolve()
    clusters = read_sections(path)["cluster"]
    lines = re.findall(r"[^\r\n]*(?:\r\n?|\n|$)", path.read_bytes().decode())
    (line_end,) = re.findall(r"[\r\n]+", lines[0]) or ["\n"]
    if clusters:
        header = clusters[0].line - 1
        lines[header] = lines[header].rstrip("\r\n") + f"{line_end}{SETTING}{line_end}"
    else:
        lines.append(f"{line_end}[cluster]{line_end}{SETTING}{line_end}")
    with atomic.replacing(path) as partial:
        partial.write_bytes("".join(lines).encode())
        shutil.copymode(path, partial)
