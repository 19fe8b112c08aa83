"""The credentials of S3 clients, and the keys with which gateways act for them.

An access key is a random name. Its secret, and a second key of its person, follow from that name
and the servers' secret key, by HMAC. `dynamo.people` lists the second key like any other, so nodes
apply the person's rights to it, and the store has no secret.
"""

import base64
import hmac
import secrets
from typing import NamedTuple

import msgspec

from dynamo import people
from dynamo.errors import RequestError
from dynamo.keyfiles import KeyFile
from dynamo.net.transport.sockets import key_pair
from dynamo.people import Person
from dynamo.store import Store


class Credentials(NamedTuple):
    access_key: str
    secret: str


OPEN = Credentials("anyone", "anyone")
"""Those of a cluster without keys."""


def of(servers: KeyFile, access_key: str) -> Credentials:
    return Credentials(access_key, _derived(servers, "secret", access_key).hex()[:40])


def key_of(servers: KeyFile, person: Person) -> KeyFile:
    """The key for the access key of `person`. It is theirs only if its public part is."""
    public, secret = key_pair(_derived(servers, "key", person.access_key))
    own = {"name": person.name, "role": person.role, "public": public, "secret": secret}
    return msgspec.structs.replace(servers, **own, path="", accepts_plain=False)


def valid(servers: KeyFile, everyone: list[Person]) -> dict[str, KeyFile]:
    """The key for each access key that counts: neither it nor its person's own key is revoked."""
    current = [one for one in everyone if not one.revoked_at]
    owners = {(one.name, one.role) for one in current if not one.access_key}
    return {
        one.access_key: key
        for one in current
        if one.access_key and (one.name, one.role) in owners
        if (key := key_of(servers, one)).public == one.public
    }


def issue(store: Store, servers: KeyFile, name: str) -> tuple[Credentials, KeyFile]:
    """The credentials of the person `name`, and their key. The first call makes them."""
    everyone = people.everyone(store)
    for access_key, key in valid(servers, everyone).items():
        if key.name == name:
            return of(servers, access_key), key
    own = [one for one in everyone if one.name == name and not (one.revoked_at or one.access_key)]
    if not own:
        raise RequestError(f"{name} has no valid key; make one with `mapreduce keys add {name}`")
    access_key = "DY" + base64.b32encode(secrets.token_bytes(15)).decode()[:18]
    key = key_of(servers, msgspec.structs.replace(own[0], access_key=access_key))
    people.add(store, key, servers.name, access_key)
    return of(servers, access_key), key


def _derived(servers: KeyFile, purpose: str, access_key: str) -> bytes:
    return hmac.digest(servers.secret.encode(), f"s3 {purpose} {access_key}".encode(), "sha256")
