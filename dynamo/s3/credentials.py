"""The credentials of S3 clients, and the CURVE keys with which gateways act for those clients.

An access key is a random name. HMAC derives two things from that name and the servers' secret
key: the S3 secret, and a second CURVE key for the user. `dynamo.users` lists the second key
like any other, so nodes apply the user's permissions to it, and no secret is stored.

A *tool* is a client that is restricted to certain buckets. It has no key file, so it can reach
the store only through gateways, which enforce the restriction. Its CURVE key also depends on
its buckets, and is derived with a label of its own.
"""

import base64
import hmac
import secrets
from collections.abc import Collection
from typing import NamedTuple

import msgspec

from dynamo import users
from dynamo.errors import RequestError
from dynamo.keyfiles import KeyFile, Role
from dynamo.net.transport.sockets import key_pair
from dynamo.s3 import names
from dynamo.store import Store
from dynamo.users import Person


class Credentials(NamedTuple):
    access_key: str
    secret: str


class Grant(NamedTuple):
    """The permissions of an access key: those of `key`, limited to `buckets` if any are listed."""

    key: KeyFile
    buckets: tuple[str, ...]


SHARED_BUCKETS = ("tmp", "uploads")
"""Buckets in which all users' jobs keep data, so tools can't be given access to them."""
OPEN = Credentials("anyone", "anyone")
"""The credentials that S3 clients use in a cluster without keys."""


def derive(servers: KeyFile, access_key: str) -> Credentials:
    """Return the credentials of an access key, deriving its secret from the servers' key."""
    return Credentials(access_key, _derived(servers, "secret", access_key).hex()[:40])


def key_of(servers: KeyFile, person: Person) -> KeyFile:
    """Derive the CURVE key that belongs to `person.access_key`.

    The key is valid for that user only if its public part equals `person.public`.
    """
    purpose = "tool-key" if person.buckets else "key"
    public, secret = key_pair(_derived(servers, purpose, person.access_key))
    fields = {"name": person.name, "role": person.role, "public": public, "secret": secret}
    return msgspec.structs.replace(servers, **fields, path="", accepts_plain=False)


def valid(servers: KeyFile, everyone: list[Person]) -> dict[str, Grant]:
    """Return the grants of all valid access keys, by access key.

    An access key becomes invalid when it is revoked, or when its user's own key is revoked.
    """
    current = [user for user in everyone if not user.revoked_at]
    owners = {(user.name, user.role) for user in current if not user.access_key}
    return {
        user.access_key.partition("/")[0]: Grant(key, user.buckets)
        for user in current
        if user.buckets or (user.access_key and (user.name, user.role) in owners)
        if (key := key_of(servers, user)).public == user.public
    }


def issue(store: Store, servers: KeyFile, name: str) -> tuple[Credentials, KeyFile]:
    """Return the S3 credentials and the derived key of `name`, creating them if necessary."""
    everyone = users.everyone(store)
    for access_key, (key, _) in valid(servers, everyone).items():
        if key.name == name:
            return derive(servers, access_key), key
    own_keys = [
        user for user in everyone if user.name == name and not (user.revoked_at or user.access_key)
    ]
    if not own_keys:
        raise RequestError(
            f"{name} has no valid key; make one with `mapreduce keys add {name}`, or add --bucket "
            "to create credentials that are limited to certain buckets"
        )
    return _add(store, servers, name, own_keys[0].role, ())


def issue_for_tool(
    store: Store, servers: KeyFile, name: str, role: Role, buckets: Collection[str]
) -> tuple[Credentials, KeyFile]:
    """Return the S3 credentials and the derived key of a tool, creating them if necessary.

    The tool may use only `buckets`, which must not be empty.
    """
    wanted = tuple(sorted(set(map(_checked, buckets))))
    for user in users.everyone(store):
        if user.name != name or user.revoked_at:
            continue
        if not user.buckets:
            raise RequestError(
                f"{name} is a user, whose key can read all buckets; choose a new name for "
                "credentials that are limited to certain buckets"
            )
        if (user.role, user.buckets) != (role, wanted):
            raise RequestError(
                f"{name} has the role {user.role} for {', '.join(user.buckets)}; to change that, "
                f"first run `mapreduce keys revoke {name}`"
            )
        return issue(store, servers, name)
    return _add(store, servers, name, role, wanted)


def _checked(bucket: str) -> str:
    if "/" in bucket or not names.marker_of(bucket):
        raise RequestError(
            f"{bucket!r} is not a bucket: name a top-level folder without slashes, such as reports"
        )
    if "," in bucket or "*" in bucket:
        raise RequestError(f"{bucket!r} is a list or a pattern: repeat --bucket for each bucket")
    if bucket in SHARED_BUCKETS or bucket.startswith("_"):
        raise RequestError(f"/{bucket} is for the data of everybody's jobs; choose another bucket")
    return bucket


def _add(
    store: Store, servers: KeyFile, name: str, role: Role, buckets: tuple[str, ...]
) -> tuple[Credentials, KeyFile]:
    access_key = "DY" + base64.b32encode(secrets.token_bytes(15)).decode()[:18]
    stored = "/".join([access_key, *buckets])
    key = key_of(servers, Person(name=name, role=role, public="", added_at=0.0, access_key=stored))
    users.add(store, key, servers.name, stored)
    return derive(servers, access_key), key


def _derived(servers: KeyFile, purpose: str, access_key: str) -> bytes:
    return hmac.digest(servers.secret.encode(), f"s3 {purpose} {access_key}".encode(), "sha256")
