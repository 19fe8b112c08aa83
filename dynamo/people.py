"""The people whose keys the servers of a cluster accept: one value in the store.

Servers read it every few seconds (`dynamo.net.transport.access`). An entry stays after its key is
revoked, so that merging concurrent changes never brings a revoked key back.
"""

import time
from collections.abc import Iterable

import msgspec

from dynamo.errors import UNDECODABLE, CorruptData, RequestError
from dynamo.keyfiles import KeyFile, Role
from dynamo.own_keys import PEOPLE
from dynamo.store import Reading, Store
from dynamo.update import update

KEY = PEOPLE
"""Only administrators may write it."""


class Person(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A key that was handed out. Times are in seconds since 1970."""

    name: str
    role: Role
    public: str
    added_at: float
    added_by: str = ""
    revoked_at: float = 0.0
    """0: the key is valid."""
    revoked_by: str = ""
    access_key: str = ""
    """For a person's second key, with which S3 gateways act for them: what clients call it.

    A *tool* has only such a key, and its buckets follow, as in "DY.../models/runs". A separate
    field would not do: 0.2.0 would drop that, and the tool could read everything."""

    @property
    def buckets(self) -> tuple[str, ...]:
        """The only ones that a tool may use. Empty for a person, who may use all."""
        return tuple(self.access_key.split("/")[1:])

    @property
    def can_write(self) -> bool:
        return self.role.includes(Role.USER)

    def __str__(self) -> str:
        return f"the key of {self.name} ({self.role})"


People = dict[str, Person]
"""By public key."""

_decoder = msgspec.json.Decoder(list[Person])


def decode(values: Iterable[bytes]) -> People:
    """Merge the values of `KEY`: concurrent changes leave several. Raises `CorruptData`."""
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
    """Accept `key`; `by` is the name of the administrator. Raises `RequestError` if its name has a
    valid key already, unless this is the one for a person's `access_key`."""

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
    """Accept the key of `name` no longer; `by` is the name of the administrator. Raises
    `RequestError` if there is none."""

    def change(reading: Reading) -> bytes:
        people = decode(reading.values)
        revoked = _valid(people, name)
        if not revoked:
            raise RequestError(f"{name} has no valid key; `mapreduce keys list` lists all")
        return encode(people | _as_revoked(revoked, by))

    update(store, KEY, change)


def revoke_access_keys(store: Store, by: str = "") -> list[Person]:
    """Revoke the keys of all S3 credentials, and return them."""
    revoked = [one for one in everyone(store) if one.access_key and not one.revoked_at]
    if revoked:
        update(store, KEY, lambda now: encode(decode(now.values) | _as_revoked(revoked, by)))
    return revoked


def _as_revoked(keys: Iterable[Person], by: str) -> People:
    end = {"revoked_at": time.time(), "revoked_by": by}
    return {one.public: msgspec.structs.replace(one, **end) for one in keys}


def everyone(store: Store) -> list[Person]:
    """All keys that were handed out, the oldest first."""
    return sorted(decode(store.get(KEY).values).values(), key=lambda person: person.added_at)


_acting_for = ""


def act_for(name: str) -> None:
    """Let this process's clients with the servers' key write files as the person `name`, and keep
    to the rules of folders; "" ends that. That is against mistakes: nodes see only the key."""
    global _acting_for
    _acting_for = name


def acting(key: KeyFile | None) -> str:
    """The name in which a client with `key` writes files."""
    if key is None:
        return ""
    return _acting_for if _acting_for and key.role is Role.SERVER else key.name


def _valid(people: People, name: str) -> list[Person]:
    return [person for person in people.values() if person.name == name and not person.revoked_at]
