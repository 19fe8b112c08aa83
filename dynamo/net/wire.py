"""The encoding and size limits of frames, which carry batches of requests or replies.

    frame := the number of the client protocol, 1 byte
           | msgpack array [address, unanswered, [envelope, ...], [incarnation, number]]

`address` names the sender of the frame. `unanswered` is the number of requests whose replies it has
not sent (in a reply) or not received (in a request). The last field is the sender's connection, a
`ConnectionId`. zerorpc's `exchange` call takes one frame and returns one.

zerorpc packs arguments with msgpack too, but loses the connection for some valid ones: maps with
integer keys, and messages over 100 MiB. So it only gets one bytes value of limited size.
"""

from collections.abc import Callable
from typing import Any, NamedTuple

import msgspec

import dynamo.release as release
from dynamo.errors import UNDECODABLE, CorruptData
from dynamo.protocol.messages import (
    Accept,
    Commit,
    Envelope,
    FetchCopies,
    FetchCopiesReply,
    FetchHintsReply,
    Get,
    GetReply,
    ListKeysReply,
    Put,
    ReadCopiesReply,
    RoundReply,
    StoreCopies,
    Vote,
)
from dynamo.values.versions import values_bytes

VERSION = bytes([release.PROTOCOLS["client"]])
"""The protocol version, which is the first byte of each frame."""
FRAME_LIMIT_BYTES = 8 << 20
"""Maximum size of a frame with several envelopes; a single envelope may be larger."""
REFUSED_BYTES = 64 << 20
"""Larger frames are refused without decoding them."""
ENVELOPE_BYTES = 2048
"""The size attributed to an envelope, in addition to its values.

It exceeds the real size, because handling an envelope takes about as long as handling a value
of this size. This limits a frame, and a step of the node, to a few thousand envelopes.
"""
KEY_BYTES = 1024
"""The size attributed to each additional key in a batch, which reflects its processing cost."""

_encoder = msgspec.msgpack.Encoder()


class ConnectionId(NamedTuple):
    """Identifies one of the successive connections that a `Link` opens to a node."""

    incarnation: int
    """A random id of the `Link`, needed because connection numbers restart with its process."""
    number: int


NO_CONNECTION = ConnectionId(0, 0)
"""The connection id of callers that send a single request without a `Link`."""


class Frame(msgspec.Struct, frozen=True, array_like=True):
    """A batch of requests or replies: the argument or the result of an `exchange` call."""

    address: str
    unanswered: int
    envelopes: list[Envelope]
    connection: ConnectionId = NO_CONNECTION


_decoder = msgspec.msgpack.Decoder(Frame)


def encode(frame: Frame) -> bytearray:
    """Encode a frame. The result is a bytearray, to avoid copying a large frame into bytes."""
    encoded = bytearray(VERSION)
    _encoder.encode_into(frame, encoded, len(VERSION))
    return encoded


def decode(frame: object) -> Frame:
    """Decode received bytes; raises `CorruptData` if they are not a valid frame."""
    if not isinstance(frame, bytes | bytearray | memoryview):
        raise CorruptData(f"exchange takes one frame of bytes, not {type(frame).__name__}")
    if len(frame) > REFUSED_BYTES:
        raise CorruptData(f"a frame of {len(frame):,} bytes is over the limit of {REFUSED_BYTES:,}")
    if frame[:1] != VERSION:
        theirs = frame[0] if frame else 0
        ours = VERSION[0]
        raise CorruptData(
            f"the other side uses version {theirs} of the protocol, this one {ours}: "
            f"install dynamo-mapreduce {release.VERSION} on both"
        )
    try:
        return _decoder.decode(memoryview(frame)[1:])
    except UNDECODABLE as error:
        raise CorruptData(f"a frame of {len(frame):,} bytes can't be read: {error}") from error


_VALUE_SIZES: dict[type, Callable[[Any], list[int]]] = {
    Put: lambda put: [len(item.value or b"") for item in put.items],
    Get: lambda get: [0] * len(get.keys),
    GetReply: lambda reply: [values_bytes(siblings) for siblings in reply.siblings],
    ListKeysReply: lambda page: [sum(map(len, page.summaries))],
    StoreCopies: lambda store: [len(record) for _, record in store.copies],
    ReadCopiesReply: lambda reply: [len(record) for _, record in reply.copies],
    FetchCopies: lambda fetch: [0] * len(fetch.keys),
    FetchCopiesReply: lambda reply: [values_bytes(siblings) for siblings in reply.siblings],
    RoundReply: lambda reply: [values_bytes(reply.copy)],
    Accept: lambda accept: [values_bytes(accept.proposal.copy)],
    Commit: lambda commit: [values_bytes(commit.copy)],
    Vote: lambda vote: [values_bytes(vote.copy) + values_bytes(vote.accepted.copy)],
    FetchHintsReply: lambda reply: [values_bytes(hint) for hint in reply.hints.values()],
}
"""For each message type that carries keys or values, a function that lists the value sizes."""


def estimated_bytes(envelope: Envelope) -> int:
    """Return the estimated size of an envelope, for the limits of frames and queues."""
    sizes_of = _VALUE_SIZES.get(type(envelope.message))
    if sizes_of is None:
        return ENVELOPE_BYTES
    sizes = sizes_of(envelope.message)
    return ENVELOPE_BYTES + KEY_BYTES * (len(sizes) - 1) + sum(sizes)
