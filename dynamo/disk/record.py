"""The byte format of a stored copy.

record := CRC-32 of body, 4 bytes big-endian | body
body   := msgpack array [actor, [context, [version, ...]]]
version := msgpack array [[actor, counter], value, written_at, expires_at]

The *outline* of a record is the same with b"" for each value. A disk keeps the outlines of large
records in its database, for readers that need only the versions.
"""

from typing import Any

import msgspec

from dynamo.crc import crc32
from dynamo.errors import UNDECODABLE, CorruptData
from dynamo.values.versions import Context, Dot, Siblings, Version


class Copy(msgspec.Struct, frozen=True, array_like=True):
    """What a node stores for one key."""

    actor: str
    """The actor under which this node counts its writes of this copy; "" before the first one.
    It is deleted with the copy: see `dynamo.protocol.replica.replica`."""
    siblings: Siblings


class VersionView(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A `Version` in place: its dot is not decoded, and its value not copied."""

    dot: msgspec.Raw
    value: memoryview | None
    written_at: float
    expires_at: float = 0.0


_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(Copy)
_viewer: msgspec.msgpack.Decoder[Any] = msgspec.msgpack.Decoder(
    tuple[str, tuple[Context, list[tuple[Dot, memoryview | None, float, float]]]]
)
_versions = msgspec.msgpack.Decoder(tuple[msgspec.Raw, tuple[msgspec.Raw, list[VersionView]]])


def encode(copy: Copy) -> bytes:
    return seal(_encoder.encode(copy))


def of_siblings(siblings: Siblings) -> bytes:
    """The record to send to other nodes: without an actor."""
    return encode(Copy("", siblings))


def decode(record: bytes) -> Copy:
    """The copy in `record`; raises `CorruptData` if the record is corrupt."""
    try:
        return _decoder.decode(unseal(record))
    except UNDECODABLE as error:
        raise CorruptData(f"a stored copy of {len(record):,} bytes has a wrong format") from error


def view(record: bytes) -> list[VersionView]:
    """The versions in `record`, for less than `decode` costs; raises like it."""
    try:
        return _versions.decode(unseal(record))[1][1]
    except UNDECODABLE as error:
        raise CorruptData(f"a stored copy of {len(record):,} bytes has a wrong format") from error


def siblings_in(record: bytes) -> Siblings | None:
    """The siblings of the copy in `record`; None if the record is corrupt."""
    try:
        return decode(record).siblings
    except CorruptData:
        return None


def outline(record: bytes) -> bytes:
    """The outline of an intact `record`. It neither copies the values nor checks their checksum.
    b"", which is a corrupt record, if `record` has a wrong format."""
    try:
        actor, (context, versions) = _viewer.decode(memoryview(record)[4:])
    except UNDECODABLE:
        return b""
    viewed = Siblings(context, tuple(Version(*version) for version in versions))
    return encode(Copy(actor, without_values(viewed)))


def without_values(siblings: Siblings) -> Siblings:
    """`siblings` with b"" for each value; tombstones stay tombstones."""
    blanked = [
        Version(dot, None if value is None else b"", written_at, expires_at)
        for dot, value, written_at, expires_at in siblings.versions
    ]
    return Siblings(siblings.context, tuple(blanked))


def seal(body: bytes) -> bytes:
    """`body` with its checksum in front."""
    return crc32(body).to_bytes(4, "big") + body


def unseal(sealed: bytes) -> memoryview:
    """The body of a result of `seal`; raises `CorruptData` if the checksum is wrong."""
    body = memoryview(sealed)[4:]
    if crc32(body) != int.from_bytes(sealed[:4], "big"):
        raise CorruptData(f"a stored copy of {len(sealed):,} bytes fails its checksum")
    return body
