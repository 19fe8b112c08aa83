"""Access key files, which identify a user to a cluster and the cluster's servers to the user.

A key file is a JSON object, for example

    {"cluster": "example", "name": "ann", "role": "user",
     "public": "...", "secret": "...", "servers": ["..."]}

`public` and `secret` are a CURVE key pair, and `servers` lists the servers' public keys. Each is
40 characters in the Z85 encoding. Whoever has the file can act as this user, so only its owner
may read it. A cluster's servers share one key, `server.key` in the `keys` folder of cluster.ini.
A user's file also contains `addresses`, so that the user needs no cluster.ini.
"""

import enum
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Annotated

import msgspec

from dynamo.errors import UNDECODABLE, ConfigError
from dynamo.system import lookup
from dynamo.system.atomic import replacing

FOLDER = "keys"
"""The default folder of the servers' key, beside cluster.ini."""
SERVER_KEY = "server.key"
ENVIRONMENT = "DYNAMO_KEY"
"""The environment variable with the path of the clients' default key file."""
NOT_STORED = "an access key, which every user of the cluster could then read"
_HEAD_BYTES = 1 << 10
_MAX_FILE_BYTES = 1 << 20

Z85Key = Annotated[str, msgspec.Meta(pattern=r"^[0-9a-zA-Z.\-:+=^!/*?&<>()\[\]{}@%$#]{40}$")]


class Role(enum.StrEnum):
    """What a key permits. Each role includes those before it."""

    READER = "reader"
    """May read all data, and the state of the cluster and its jobs."""
    USER = "user"
    """May also write data, and create and control the user's own jobs."""
    ADMIN = "admin"
    """May also change the cluster's members, the access keys, and everyone's jobs."""
    SERVER = "server"
    """May also act as one of the cluster's servers."""

    def includes(self, role: "Role") -> bool:
        """Return whether this role permits everything that `role` does.

        >>> Role.ADMIN.includes(Role.USER), Role.READER.includes(Role.USER)
        (True, False)
        """
        return _ORDER[self] >= _ORDER[role]


_ORDER = {role: position for position, role in enumerate(Role)}


class Place(msgspec.Struct, frozen=True, omit_defaults=True):
    """The name and location of a node or master, copied from its section of cluster.ini."""

    name: str
    address: str
    host: str
    zone: str = ""


class Addresses(msgspec.Struct, frozen=True, kw_only=True):
    """The parts of cluster.ini that a client needs, as they were when the key was created."""

    cluster: str
    timeout_s: Annotated[float, msgspec.Meta(gt=0)]
    nodes: Annotated[tuple[Place, ...], msgspec.Meta(min_length=1)]
    masters: tuple[Place, ...]


class KeyFile(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The contents of a key file. Its `repr` lacks the secret."""

    cluster: str
    """The cluster's name, for display in messages."""
    name: str
    role: Role
    public: Z85Key
    secret: Z85Key
    servers: Annotated[tuple[Z85Key, ...], msgspec.Meta(min_length=1)]
    """The servers' public keys. There are several while the server key is being rotated."""
    accepts_plain: bool = False
    """In the server key: whether servers listen without encryption. See `plain_until`."""
    plain_until: float = 0.0
    """The Unix time until which connections to servers that have no key yet are allowed."""
    revision: int = 0
    """In the server key: how often the file has changed. Each step of a rotation is counted."""
    replaced: tuple[Z85Key, ...] = ()
    """In the server key: the public keys that the servers used before their rotations."""
    addresses: Addresses | None = None
    """Where to find the cluster. None in the server key, and in files of earlier releases."""
    path: str = ""
    """The path from which this key was read. It is not stored in the file."""

    def __str__(self) -> str:
        return f"the key of {self.name} ({self.role}) for the cluster {self.cluster}"

    def __repr__(self) -> str:
        return f"<{self}>"

    def __rich_repr__(self) -> list[tuple[str, str]]:
        return [("name", self.name), ("role", self.role)]


def read(path: str | os.PathLike[str]) -> KeyFile:
    """Read a key file.

    Raises `ConfigError` if the file is missing, invalid or readable by other users. Error
    messages never quote the file's contents, which are secret.
    """
    path = Path(path).expanduser()
    try:
        with path.open("rb") as file:
            status = os.fstat(file.fileno())
            text = file.read()
    except OSError as error:
        hint = f"; name your key file in the variable {ENVIRONMENT}" * (path.name == SERVER_KEY)
        raise ConfigError(f"can't read the key file {path}: {error.strerror}{hint}") from None
    if _is_too_permissive(status.st_mode, status.st_uid):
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


def decode(data: bytes) -> KeyFile | None:
    """Return the key in a file's contents, or None if the file is not a key file."""
    try:
        return msgspec.json.decode(data, type=KeyFile)
    except UNDECODABLE:
        return None


def is_key_file(file: Path) -> bool:
    """Return whether a file is an access key, which must not be sent along with other files."""
    try:
        if not lookup.is_file(file):  # a pipe can be read only once
            return False
        with file.open("rb") as contents:
            return is_key(contents)
    except OSError:  # a file that can't be read can't be sent either
        return False


def is_key(contents: IO[bytes]) -> bool:
    head = contents.read(_HEAD_BYTES)
    return b'"secret"' in head and decode(head + contents.read(_MAX_FILE_BYTES)) is not None


def _is_too_permissive(mode: int, owner: int) -> bool:
    """Return whether a key file's permissions give other users too much access.

    A file owned by root may be group-readable, because a machine's servers may run as
    different users.

    >>> [_is_too_permissive(mode, owner=1000) for mode in (0o600, 0o640)]
    [False, True]
    >>> [_is_too_permissive(mode, owner=0) for mode in (0o640, 0o660, 0o644)]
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
    """Replace a key file atomically. Running processes that use it notice within seconds."""
    before = path.stat()
    with replacing(path) as new:
        write(new, key)
        os.chown(new, before.st_uid, before.st_gid)
        new.chmod(before.st_mode & 0o777)


_default: str | None = None


def use(path: str | None) -> None:
    """Set this process's default key file, overriding DYNAMO_KEY.

    "" means no key, and None removes the override.
    """
    global _default
    _default = path


@contextmanager
def used(path: str | os.PathLike[str]) -> Iterator[None]:
    """Make `path` this process's default key file during the block."""
    use(str(path))
    try:
        yield
    finally:
        use(None)


def chosen(path: str | os.PathLike[str] | KeyFile | None = None) -> KeyFile | None:
    """Read the key file `path`, by default this process's. Return None if no file is set."""
    if isinstance(path, KeyFile):  # a key that has no file
        return path
    if path is None:
        path = os.environ.get(ENVIRONMENT, "") if _default is None else _default
    return read(path) if path else None


def person(path: str | os.PathLike[str] | None = None) -> str:
    """Return the user name in the key file `path` (by default this process's), or ""."""
    key = chosen(path)
    return key.name if key else ""


def of_cluster(folder: Path | None) -> str:
    """Return the path of the key file for a client of the cluster whose keys are in `folder`.

    DYNAMO_KEY takes precedence over the server key in `folder`. Without either, return "".
    """
    return os.environ.get(ENVIRONMENT) or ("" if folder is None else str(folder / SERVER_KEY))
