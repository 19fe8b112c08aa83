"""The credentials of S3 clients, and the keys with which gateways act for them.

An access key is a random name. Its secret, and a second key of its person, follow from that name
and the servers' secret key, by HMAC. `dynamo.people` lists the second key like any other, so nodes
apply the person's rights to it, and the store has no secret.

A tool has no key file, so gateways are its only way in, and they keep it to its buckets. Its key
follows from the buckets too, under a purpose that gateways of 0.2.0 don't know: they refuse it.
"""

import base64
import hmac
import secrets
from collections.abc import Collection
from typing import NamedTuple

import msgspec

from dynamo import people
from dynamo.errors import RequestError
from dynamo.keyfiles import KeyFile, Role
from dynamo.net.transport.sockets import key_pair
from dynamo.people import Person
from dynamo.s3 import names
from dynamo.store import Store


class Credentials(NamedTuple):
    access_key: str
    secret: str


class Grant(NamedTuple):
    """What an access key permits: what `key` does, and if there are `buckets`, only in those."""

    key: KeyFile
    buckets: tuple[str, ...]


SHARED_BUCKETS = ("tmp", "uploads")
"""Everybody's jobs keep data there, as in the folders that begin with an underscore."""
OPEN = Credentials("anyone", "anyone")
"""Those of a cluster without keys."""


def of(servers: KeyFile, access_key: str) -> Credentials:
    return Credentials(access_key, _derived(servers, "secret", access_key).hex()[:40])


def key_of(servers: KeyFile, person: Person) -> KeyFile:
    """The key for the access key of `person`. It is theirs only if its public part is."""
    purpose = "tool-key" if person.buckets else "key"
    public, secret = key_pair(_derived(servers, purpose, person.access_key))
    own = {"name": person.name, "role": person.role, "public": public, "secret": secret}
    return msgspec.structs.replace(servers, **own, path="", accepts_plain=False)


def valid(servers: KeyFile, everyone: list[Person]) -> dict[str, Grant]:
    """The grant of each access key that counts: neither it nor its person's own key is revoked."""
    current = [one for one in everyone if not one.revoked_at]
    owners = {(one.name, one.role) for one in current if not one.access_key}
    return {
        one.access_key.partition("/")[0]: Grant(key, one.buckets)
        for one in current
        if one.buckets or (one.access_key and (one.name, one.role) in owners)
        if (key := key_of(servers, one)).public == one.public
    }


def issue(store: Store, servers: KeyFile, name: str) -> tuple[Credentials, KeyFile]:
    """The credentials of `name`, and their key. For a person, the first call makes them."""
    everyone = people.everyone(store)
    for access_key, (key, _) in valid(servers, everyone).items():
        if key.name == name:
            return of(servers, access_key), key
    own = [one for one in everyone if one.name == name and not (one.revoked_at or one.access_key)]
    if not own:
        raise RequestError(
            f"{name} has no valid key; make one with `mapreduce keys add {name}`, or for a tool "
            "name its buckets with --bucket"
        )
    return _add(store, servers, name, own[0].role, ())


def issue_for_tool(
    store: Store, servers: KeyFile, name: str, role: Role, buckets: Collection[str]
) -> tuple[Credentials, KeyFile]:
    """Like `issue`, for a tool that may use only `buckets`, of which there is at least one."""
    wanted = tuple(sorted(set(map(_checked, buckets))))
    for one in people.everyone(store):
        if one.name != name or one.revoked_at:
            continue
        if not one.buckets:
            raise RequestError(
                f"{name} is a person, whose key reads everything; give the tool a name of its own"
            )
        if (one.role, one.buckets) != (role, wanted):
            raise RequestError(
                f"{name} has the role {one.role} for {', '.join(one.buckets)}; to change that, "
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
    people.add(store, key, servers.name, stored)
    return of(servers, access_key), key


def _derived(servers: KeyFile, purpose: str, access_key: str) -> bytes:
    return hmac.digest(servers.secret.encode(), f"s3 {purpose} {access_key}".encode(), "sha256")
