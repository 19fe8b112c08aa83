"""The list of users whose access keys a cluster accepts, stored as a single value.

Servers read it every few seconds (`dynamo.net.transport.access`). An entry stays after its key is
revoked, so that merging concurrent changes never brings a revoked key back.
"""

import os
import time
from collections.abc import Iterable

import msgspec

from dynamo.errors import UNDECODABLE, CorruptData, RequestError
from dynamo.keyfiles import KeyFile, Role
from dynamo.own_keys import PEOPLE
from dynamo.store import Reading, Store
from dynamo.update import update

KEY = PEOPLE
"""The store key that contains the user list. Only administrators may write it."""


class Person(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The record of an access key that was issued to a user. Times are in seconds since 1970."""

    name: str
    role: Role
    public: str
    added_at: float
    added_by: str = ""
    revoked_at: float = 0.0
    """When the key was revoked, or 0 while it is valid."""
    revoked_by: str = ""
    outdated_at: float = 0.0
    """When a sudden rotation left the user's key file without the servers' key, or 0.

    This is only a note for administrators. Servers accept the key until it is revoked.
    """
    access_key: str = ""
    """The S3 access key id, if this is a user's second key, with which gateways act for them.

    A *tool* has only an S3 key, and its permitted buckets are appended, as in
    "DY.../models/runs".
    """

    @property
    def buckets(self) -> tuple[str, ...]:
        """The buckets to which a tool's S3 key is restricted. Empty for an unrestricted user."""
        return tuple(self.access_key.split("/")[1:])

    @property
    def can_write(self) -> bool:
        return self.role.includes(Role.USER)

    def __str__(self) -> str:
        return f"the key of {self.name} ({self.role})"


People = dict[str, Person]
"""The records of all issued keys, by public key."""

_decoder = msgspec.json.Decoder(list[Person])


def decode(values: Iterable[bytes]) -> People:
    """Decode and merge the siblings of the user list, or raise `CorruptData`.

    A key that is revoked in any sibling is revoked in the result.
    """
    people: People = {}
    for value in values:
        try:
            decoded = _decoder.decode(value)
        except UNDECODABLE as error:
            raise CorruptData(f"the value of {KEY!r} is not a list of keys: {error}") from None
        for person in decoded:
            known = people.setdefault(person.public, person)
            if person.revoked_at > known.revoked_at:
                people[person.public] = person
    return people


def encode(people: People) -> bytes:
    return msgspec.json.encode(list(people.values()))


def add(store: Store, key: KeyFile, by: str = "", access_key: str = "") -> None:
    """Add `key` to the accepted keys. `by` is the administrator's name.

    Raises `RequestError` if the name already has a valid key, unless the new key is that
    user's S3 key (an `access_key` without buckets).
    """

    def change(reading: Reading) -> bytes:
        people = decode(reading.values)
        person = Person(
            name=key.name,
            role=key.role,
            public=key.public,
            added_at=time.time(),
            added_by=by,
            access_key=access_key,
        )
        if _valid(people, key.name) and (person.buckets or not access_key):
            raise RequestError(
                f"{key.name} has a key already: revoke it first (`mapreduce keys revoke "
                f"{key.name}`), or choose another name"
            )
        return encode({**people, key.public: person})

    update(store, KEY, change)


def revoke(store: Store, name: str, by: str = "") -> None:
    """Revoke all keys of the user `name`. `by` is the administrator's name.

    Raises `RequestError` if the user has no valid key.
    """

    def change(reading: Reading) -> bytes:
        people = decode(reading.values)
        revoked = _valid(people, name)
        if not revoked:
            raise RequestError(f"{name} has no valid key; `mapreduce keys list` lists all")
        return encode(people | _as_revoked(revoked, by))

    update(store, KEY, change)


def revoke_access_keys(store: Store, by: str = "") -> list[Person]:
    """Revoke the keys of all S3 credentials, and return them."""
    revoked = [key for key in everyone(store) if key.access_key and not key.revoked_at]
    if revoked:
        update(store, KEY, lambda now: encode(decode(now.values) | _as_revoked(revoked, by)))
    return revoked


def mark_outdated(store: Store, added_before: float) -> list[Person]:
    """Mark the unrevoked key files that were issued before a time as outdated, and return them."""

    def affected(people: Iterable[Person]) -> list[Person]:
        return [
            person
            for person in people
            if person.added_at < added_before and not (person.revoked_at or person.access_key)
        ]

    def change(reading: Reading) -> bytes:
        people = decode(reading.values)
        for person in affected(people.values()):
            outdated_at = person.outdated_at or time.time()
            people[person.public] = msgspec.structs.replace(person, outdated_at=outdated_at)
        return encode(people)

    if outdated := affected(everyone(store)):
        update(store, KEY, change)
    return outdated


def _as_revoked(keys: Iterable[Person], by: str) -> People:
    revocation = {"revoked_at": time.time(), "revoked_by": by}
    return {key.public: msgspec.structs.replace(key, **revocation) for key in keys}


def everyone(store: Store) -> list[Person]:
    """Return the records of all issued keys, including revoked ones, oldest first."""
    return sorted(decode(store.get(KEY).values).values(), key=lambda person: person.added_at)


ACTING_FOR = "DYNAMO_ACTING_FOR"
"""The environment variable that passes the user name of `act_for` on to child processes."""
_acting_for = ""
"""The user name of `act_for`. It remains valid if user code clears the environment."""


def act_for(name: str) -> None:
    """Make clients that use the server key write files as the user `name`.

    This applies to this process and to the programs that it starts. Their clients then obey the
    folder rules for that user. This only guards against mistakes, because nodes still see the
    server key.

    An empty name changes nothing, so the tasks of a local job that runs inside a cluster's task
    still act for the outer job's owner.
    """
    global _acting_for
    if name:
        _acting_for = name
        os.environ[ACTING_FOR] = name


def acting_for() -> str:
    """Return the name that this process or an ancestor has passed to `act_for`, or ""."""
    return _acting_for or os.environ.get(ACTING_FOR, "")


def acting(key: KeyFile | None) -> str:
    """Return the user name under which a client with `key` writes files."""
    if key is None:
        return ""
    if key.role is Role.SERVER:
        return acting_for() or key.name
    return key.name


def _valid(people: People, name: str) -> list[Person]:
    return [person for person in people.values() if person.name == name and not person.revoked_at]
