"""Looks up host keys in OpenSSH's `known_hosts` files; sshd(8) describes their format.

paramiko's own parser supports no wildcards, and stops at a marker such as `@revoked`.
"""

import base64
import contextlib
import hmac
import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

FILES = ("~/.ssh/known_hosts", "/etc/ssh/ssh_known_hosts")
SSH_PORT = 22
_HASHED = "|1|"


class KnownKey(NamedTuple):
    kind: str
    """The key type, such as "ssh-ed25519"."""
    base64: str
    is_revoked: bool
    place: str
    """Where the key is listed, as FILE:LINE."""


def name_of(host: str, port: int) -> str:
    """Return a server's name as `known_hosts` spells it.

    >>> name_of("Files.example.org", 22), name_of("10.0.0.7", 2222)
    ('files.example.org', '[10.0.0.7]:2222')
    """
    return host.lower() if port == SSH_PORT else f"[{host.lower()}]:{port}"


def keys_of(name: str) -> Iterator[KnownKey]:
    """Yield a host's known and revoked keys, but not those of certificate authorities.

    As in ssh, unreadable files and malformed lines are skipped.
    """
    for file in map(os.path.expanduser, FILES):
        with contextlib.suppress(OSError):
            for number, line in enumerate(Path(file).read_text(errors="replace").split("\n"), 1):
                fields = line.split()
                marker = fields.pop(0) if line.lstrip().startswith(("@", "#")) else ""
                if marker in ("", "@revoked") and len(fields) >= 3 and matches(fields[0], name):
                    yield KnownKey(fields[1], fields[2], bool(marker), f"{file}:{number}")


def matches(hosts: str, name: str) -> bool:
    """Return whether the hosts field of a `known_hosts` line matches `name`.

    >>> [matches("*.lab,!old.lab", name) for name in ("new.lab", "old.lab", "lab")]
    [True, False, False]
    """
    if hosts.startswith(_HASHED):
        try:
            salt, digest = map(base64.b64decode, hosts.removeprefix(_HASHED).split("|"))
        except ValueError:
            return False
        return hmac.digest(salt, name.encode(), "sha1") == digest
    matching = [host for host in hosts.lower().split(",") if _fits(host.removeprefix("!"), name)]
    return bool(matching) and not any(host.startswith("!") for host in matching)


def _fits(pattern: str, name: str) -> bool:
    """Match a host pattern with * and ?. Unlike in `fnmatch`, brackets are literal."""
    expression = re.escape(pattern).replace(r"\*", ".*").replace(r"\?", ".")
    return re.fullmatch(expression, name) is not None
