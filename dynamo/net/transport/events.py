"""Encodes zerorpc's messages ("events"), and our two extensions for splitting large messages."""

import logging
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

import gevent
import msgspec
from zmq.error import ZMQError

from dynamo.errors import UNDECODABLE
from dynamo.net.identity import ANY_CLUSTER, Identity

log = logging.getLogger("dynamo.rpc")

HEARTBEAT = "_zpc_hb"
PART = "_part"
"""The name of an event that carries one part of a large call or answer; see `parts`."""
PART_ARRIVED = "_part_arrived"
"""The name of the event with which the server acknowledges each part of a large call."""


class Header(msgspec.Struct):
    """The header of a zerorpc message. `response_to` is the `message_id` of the related call."""

    message_id: msgspec.Raw = msgspec.Raw()
    response_to: msgspec.Raw = msgspec.Raw()
    v: int = 1
    cluster: Identity = ANY_CLUSTER
    """The sender's cluster. Plain zerorpc clients send none, and ignore that of the server."""
    part_bytes: int = 0
    """In a call: the part size into which to split a large answer, or 0 for no splitting."""
    release: str = ""
    """The sender's version. If a server's answers lack this field, its `status` has the version."""
    protocols: dict[str, int] = {}
    """In a call: the protocol versions that the server must match; see `dynamo.release`."""
    reads_zstd: bool = False
    """In a call: whether the caller can read chunks that are compressed with zstd."""


class Event(msgspec.Struct, array_like=True):
    """A zerorpc message whose `args` have not been decoded yet."""

    header: Header
    name: str
    args: msgspec.Raw


_event = msgspec.msgpack.Decoder(Event)
_args = msgspec.msgpack.Decoder(list[Any])
_frames = msgspec.msgpack.Decoder(list[memoryview])
_part = msgspec.msgpack.Decoder(tuple[int, int, memoryview])


def encode(header: dict[str, Any], name: str, args: Sequence[Any]) -> bytes:
    return msgspec.msgpack.encode((header, name, args))


def decode(data: bytearray | memoryview) -> Event | None:
    """Decode a zerorpc message, or return None if it is invalid."""
    try:
        return _event.decode(data)
    except UNDECODABLE as error:
        log.debug("ignored an invalid zerorpc message: %s", error)
        return None


def unpacked(method: str, args: msgspec.Raw) -> list[Any]:
    """Decode the arguments or the result of a call.

    For `exchange`, whose frames may be large, return views of the message instead of copies.
    """
    try:
        return (_frames if method == "exchange" else _args).decode(args)
    except msgspec.ValidationError:  # the argument is not bytes; `exchange` will report that
        return _args.decode(args)


def part_in(event: Event) -> tuple[int, int, memoryview]:
    """Decode one part of a large message into (offset, total size, data).

    Raises one of `UNDECODABLE` if the part is invalid.
    """
    return _part.decode(event.args)


@contextmanager
def until_closed(socket: Any) -> Iterator[None]:
    """Leave the `with` block silently when the socket is closed or the greenlet is killed."""
    try:
        yield
    except ZMQError:
        if not socket.closed:
            raise
    except gevent.GreenletExit:
        # gevent would store the exception as the greenlet's result, and its traceback would keep
        # the socket's reader in memory.
        return
