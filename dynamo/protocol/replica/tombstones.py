"""An index on disk of the copies that are deleted or will expire, for the reaper.

An entry is written in the same commit as its copy, and deleted when the copy gets a value that
never expires. Purely ephemeral copies have no entry: each node drops those on its own (see
`dynamo.protocol.replica.expiry`).
"""

import math
from collections.abc import Iterator

import msgspec

from dynamo.disk import record
from dynamo.disk.contract import key_of_copy, tombstone_key, tombstone_range
from dynamo.disk.readable import readable
from dynamo.disk.write_batch import WriteBatch
from dynamo.errors import UNDECODABLE, CorruptData
from dynamo.values import versions
from dynamo.values.versions import Siblings


class TombstoneEntry(msgspec.Struct, frozen=True, array_like=True):
    """The reaper's state for one deleted or expiring copy."""

    deleted_at: float
    """When the last value expires, in seconds since 1970; 0 for a tombstone."""
    checks: int = 0
    """How many times all members have confirmed that the copy can be reaped."""
    checked_at: float = 0.0
    """When the last check succeeded, by the node's monotonic clock."""
    incarnation: int = 0
    """The node's incarnation at the last check. `checked_at` is meaningless after a restart."""
    digest: bytes = b""
    """Digest of the copy that was checked."""


_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(TombstoneEntry)


class Tombstones:
    """The tombstone index on a node's disk."""

    def __init__(self, staging: WriteBatch) -> None:
        self._staging = staging

    def enter(self, partition: int, key: str, siblings: Siblings, before: Siblings) -> None:
        """Add or remove the index entry of a copy that changes from `before` to `siblings`."""
        deleted_at = expires_at(siblings)
        if deleted_at < math.inf:
            self.write(partition, key, TombstoneEntry(deleted_at))
        elif expires_at(before) < math.inf:
            self.remove(partition, key)

    def write(self, partition: int, key: str, entry: TombstoneEntry) -> None:
        sealed = record.seal(_encoder.encode(entry))
        self._staging.put(tombstone_key(partition, key), sealed, durable=False)

    def remove(self, partition: int, key: str) -> None:
        self._staging.delete(tombstone_key(partition, key))

    def look_up(self, partition: int, key: str) -> TombstoneEntry | None:
        try:
            sealed = self._staging.get(tombstone_key(partition, key))
        except CorruptData:
            return None
        return None if sealed is None else _decode_entry(sealed)

    def read(self, partition: int, after: str) -> Iterator[tuple[str, TombstoneEntry]]:
        """Yield a partition's entries in key order, starting after the key `after`.

        A corrupt entry is yielded as a fresh entry that has passed no checks. Entries in a corrupt
        block are skipped, so their copies are not reaped.
        """
        entries = readable(self._staging.disk.scan, *tombstone_range(partition, after))
        for disk_key, sealed in entries:
            yield key_of_copy(disk_key), _decode_entry(sealed)


def _decode_entry(sealed: bytes) -> TombstoneEntry:
    try:
        return _decoder.decode(record.unseal(sealed))
    except (CorruptData, *UNDECODABLE):
        return TombstoneEntry(0.0)


def expires_at(siblings: Siblings) -> float:
    """Return when a copy's last value expires, or 0 if it contains only tombstones.

    The result is infinite if a value never expires, or the copy is empty or purely ephemeral.
    """
    deleted_at = 0.0
    for version in siblings.versions:
        if version.value is not None:
            if not version.expires_at:  # the usual case
                return math.inf
            deleted_at = max(deleted_at, version.expires_at)
    if not siblings.versions or versions.droppable_at(siblings) < math.inf:
        return math.inf
    return deleted_at
