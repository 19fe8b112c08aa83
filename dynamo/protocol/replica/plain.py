"""Encodes and recognises *plain* copies without building their `Siblings`.

A plain copy is what a blind put leaves: one value that never expires, and a context that contains
only that write. Most copies of a bulk load are plain. Of two plain copies the newer one simply
replaces the other, so `Replica` can skip the general merge, which takes several times as long.

A plain copy is identified by its *count*, the `clock_count` of its write.

>>> from dynamo.values import versions
>>> copy = versions.update(versions.EMPTY, None, "", b"green", written_at=1.0)
>>> count = copy.context[BLIND]
>>> encode(count, b"green", 1.0) == record.of_siblings(copy)
True
>>> count_of(record.of_siblings(copy)) == count
True
"""

import msgspec

from dynamo.disk import record
from dynamo.errors import UNDECODABLE, CorruptData
from dynamo.protocol.replica.trees import digest_of_names
from dynamo.values.contexts import BLIND

_Version = tuple[tuple[str, int], memoryview, float, float]
_decode = msgspec.msgpack.Decoder(tuple[str, tuple[dict[str, int], tuple[_Version]]]).decode
_encode = msgspec.msgpack.Encoder().encode


def encode(count: int, value: bytes, written_at: float) -> bytes:
    """Return the record of a plain copy."""
    version = (BLIND, count), value, written_at, 0.0
    return record.seal(_encode(("", ({BLIND: count}, (version,)))))


def count_of(stored: bytes, *, needs_value: bool = False) -> int:
    """Return the count of an intact plain record without an actor, or 0 for any other record.

    With `needs_value`, the result is also 0 if the record may be an outline.
    """
    try:
        actor, (context, (((dot_actor, count), value, _, expires_at),)) = _decode(
            record.unseal(stored)
        )
    except (CorruptData, *UNDECODABLE):
        return 0
    if actor or expires_at or dot_actor != BLIND or (needs_value and not value):
        return 0
    return count if context == {BLIND: count} else 0


def digest(count: int) -> bytes:
    """Return the digest of a plain copy, for the index."""
    names = ((BLIND, count),)
    return digest_of_names(names, names)
