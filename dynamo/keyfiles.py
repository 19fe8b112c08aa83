"""Key files: who one is for a cluster, and how one recognises its servers.

A key file is a JSON object, for example

    {"cluster": "example", "name": "ann", "role": "user",
     "public": "...", "secret": "...", "servers": ["..."]}

`public` and `secret` are a CURVE key pair, `servers` the public keys of the cluster's servers; all
are in Z85, 40 characters. Whoever has the file can act as this person, so only its owner may read
it. The servers of a cluster share one key, `server.key` in the folder `keys` of cluster.ini. A
person's file also has `addresses`, so that it needs no cluster.ini.
"""

import enum
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated

import msgspec

from dynamo.atomic import replacing
from dynamo.errors import UNDECODABLE, ConfigError

SERVER_KEY = "server.key"
ENVIRONMENT = "DYNAMO_KEY"
"""The variable that names the key file of a program's clients."""

Z85Key = Annotated[str, msgspec.Meta(pattern=r"^[0-9a-zA-Z.\-:+=^!/*?&<>()\[\]{}@%$#]{40}$")]


class Role(enum.StrEnum):
    """What a key permits. Each role includes those before it."""

    READER = "reader"
    """Read all data, and the state of the cluster and its jobs."""
    USER = "user"
    """Also write data, and create and control jobs of one's own."""
    ADMIN = "admin"
    """Also change the members, the keys, and everyone's jobs."""
    SERVER = "server"
    """Also speak as a member of the cluster."""

    def includes(self, role: "Role") -> bool:
        """
        >>> Role.ADMIN.includes(Role.USER), Role.READER.includes(Role.USER)
        (True, False)
        """
        return _ORDER[self] >= _ORDER[role]


_ORDER = {role: position for position, role in enumerate(Role)}


class Place(msgspec.Struct, frozen=True, omit_defaults=True):
    """A node or a master, as in its section of cluster.ini."""

    name: str
    address: str
    host: str
    zone: str = ""


class Addresses(msgspec.Struct, frozen=True, kw_only=True):
    """What a client needs of cluster.ini, as it was when the key was made."""

    cluster: str
    timeout_s: Annotated[float, msgspec.Meta(gt=0)]
    nodes: Annotated[tuple[Place, ...], msgspec.Meta(min_length=1)]
    masters: tuple[Place, ...]


class KeyFile(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The contents of a key file. Its `repr` lacks the secret."""

    cluster: str
    """The name of the cluster, for people."""
    name: str
    role: Role
    public: Z85Key
    secret: Z85Key
    servers: Annotated[tuple[Z85Key, ...], msgspec.Meta(min_length=1)]
    """The public keys of the cluster's servers. They have several while their key is changed."""
    accepts_plain: bool = False
    """For the servers' key: they listen without keys. See `plain_until`."""
    plain_until: float = 0.0
    """Connections to servers that have no keys yet are allowed until then (seconds since 1970)."""
    addresses: Addresses | None = None
    """None in the servers' key, and in files of earlier releases."""
    path: str = ""
    """Where it was read."""

    def __str__(self) -> str:
        return f"the key of {self.name} ({self.role}) for the cluster {self.cluster}"

    def __repr__(self) -> str:
        return f"<{self}>"

    def __rich_repr__(self) -> list[tuple[str, str]]:
        return [("name", self.name), ("role", self.role)]


def read(path: str | os.PathLike[str]) -> KeyFile:
    """Read a key file. Raises `ConfigError` if it is missing or invalid, or if others may read it.
    No message quotes the file."""
    path = Path(path).expanduser()
    try:
        with path.open("rb") as file:
            status = os.fstat(file.fileno())
            text = file.read()
    except OSError as error:
        hint = f"; name your key file in the variable {ENVIRONMENT}" * (path.name == SERVER_KEY)
        raise ConfigError(f"can't read the key file {path}: {error.strerror}{hint}") from None
    if _is_open(status.st_mode, status.st_uid):
        raise ConfigError(
            f"other users of this machine may read the key file {path}: run `chmod 600 {path}`, "
            "and replace the key if one of them may have read it"
        )
    try:
        key = msgspec.json.decode(text, type=KeyFile)
    except UNDECODABLE as error:
        reason = re.sub(r"`[^`]*` matching regex .*? -", "a key of 40 characters -", str(error))
        raise ConfigError(f"{path} is not a key file: {reason}") from None
    return msgspec.structs.replace(key, path=str(path.absolute()))


def _is_open(mode: int, owner: int) -> bool:
    """True if a key file has too many readers. Root may let a group read one: the servers of a
    machine may run as several users.

    >>> [_is_open(mode, owner=1000) for mode in (0o600, 0o640)]
    [False, True]
    >>> [_is_open(mode, owner=0) for mode in (0o640, 0o660, 0o644)]
    [False, True, True]
    """
    return bool(mode & (0o037 if owner == 0 else 0o077))


def write(path: Path, key: KeyFile) -> None:
    """Create a key file that only its owner can read. Raises FileExistsError."""
    stored = msgspec.structs.replace(key, path="")
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with open(descriptor, "wb") as file:  # noqa: PTH123
        file.write(msgspec.json.format(msgspec.json.encode(stored), indent=2) + b"\n")
        file.flush()
        os.fsync(file.fileno())


def replace(path: Path, key: KeyFile) -> None:
    """Replace the contents of a key file atomically. Running processes that use it notice within
    seconds."""
    before = path.stat()
    with replacing(path) as new:
        write(new, key)
        os.chown(new, before.st_uid, before.st_gid)
        new.chmod(before.st_mode & 0o777)


_default: str | None = None


def use(path: str | None) -> None:
    """Make `path` the key file of this process, instead of the one that DYNAMO_KEY names; "" for
    none."""
    global _default
    _default = path


@contextmanager
def used(path: str | os.PathLike[str]) -> Iterator[None]:
    """`use` a key file during the block."""
    use(str(path))
    try:
        yield
    finally:
        use(None)


def chosen(path: str | os.PathLike[str] | KeyFile | None = None) -> KeyFile | None:
    """Read the key file `path`, or that of this process if it is None. None if there is none."""
    if isinstance(path, KeyFile):  # a key that has no file
        return path
    if path is None:
        path = os.environ.get(ENVIRONMENT, "") if _default is None else _default
    return read(path) if path else None


def person(path: str | os.PathLike[str] | None = None) -> str:
    """The name in the `chosen` key file; "" if there is none."""
    key = chosen(path)
    return key.name if key else ""


def of_cluster(folder: Path | None) -> str:
    """The key file for a client of a cluster that has its keys in `folder`: the one that DYNAMO_KEY
    names, or that of its servers. "" if there is neither."""
    return os.environ.get(ENVIRONMENT) or ("" if folder is None else str(folder / SERVER_KEY))
