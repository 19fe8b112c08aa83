"""One-off requests to nodes on temporary connections, for inspection and to discover the ring."""

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Any, TypeVar
from uuid import uuid4

import zerorpc
from gevent.pool import Group

import dynamo.release as release
from dynamo.errors import CorruptData, DynamoError, Unreachable
from dynamo.net import wire
from dynamo.net.identity import Incompatible
from dynamo.net.transport.connection import (
    Connection,
    ConnectionLost,
    KeyRefused,
    Unresolved,
    on_connection,
    version_in,
)
from dynamo.net.transport.sockets import SocketContext
from dynamo.protocol.messages import Envelope, Message, Progress, Request

Answer = TypeVar("Answer")
StatusByAddress = dict[str, dict[str, Any] | str]
LoadByAddress = dict[str, list[list[float]] | str]


def ask(
    address: str,
    request: Request,
    timeout_s: float,
    context: SocketContext,
    relay: str = "",
    *,
    pin: bool = False,
) -> Message | DynamoError:
    """Send one request to the node at `address`, and return its reply or an error object.

    The calling greenlet waits for about `timeout_s`, or longer while the node reports progress.
    The call returns at once if nothing listens at the address. `relay` is the socket folder of a
    proxy (`dynamo.net.server.proxy`). With `pin`, a `context` without a cluster id adopts this
    node's, so that other clusters refuse its later calls.
    """
    deadline = time.monotonic() + timeout_s

    def exchange(connection: Connection) -> Message | None:
        reply = _reply_of(connection, address, request, deadline, timeout_s)
        if pin and reply and not context.cluster.id:
            context.cluster = connection.cluster
        return reply

    try:
        reply = on_connection(address, timeout_s, context, exchange, relay)
    except Unreachable as error:
        return error.with_traceback(None)
    except zerorpc.TimeoutExpired:
        reply = None
    except zerorpc.RemoteError as error:
        return Unreachable(f"{address} can't read the request: {error.msg}")
    except CorruptData as error:
        return Unreachable(f"the answer from {address} can't be read: {error}")
    return reply or Unreachable(f"{address} listens but did not answer within {timeout_s:g} s")


def ask_each(
    addresses: Mapping[str, str], request: Request, timeout_s: float, context: SocketContext
) -> dict[str, Message | DynamoError]:
    """Send a request to several nodes in parallel. Addresses and results are keyed by node name."""
    replies = in_parallel(lambda at: ask(at, request, timeout_s, context), addresses.values())
    return dict(zip(addresses, replies))


def in_parallel(ask_at: Callable[[str], Answer], addresses: Iterable[str]) -> list[Answer]:
    """Call `ask_at` for each address in its own greenlet, and return the results in order.

    If the caller is killed, as happens when its client closes, these greenlets are killed too.
    """
    asking = Group()
    try:
        greenlets = [asking.spawn(ask_at, address) for address in addresses]
        return [greenlet.get() for greenlet in greenlets]
    finally:
        asking.kill()


def _reply_of(
    connection: Connection, address: str, request: Request, deadline: float, silence_s: float
) -> Message | None:
    """Exchange frames until the node has answered `request`; None if it doesn't in time.

    A slow request needs several exchanges, because each returns after at most `link.HOLD_S`.
    """
    sender = f"asking-{uuid4().hex}"
    sent = [Envelope(sender, address, request)]
    while time.monotonic() < deadline:
        frame = wire.Frame(sender, 1 - len(sent), sent)
        answer = wire.decode(
            connection("exchange", wire.encode(frame), protocols=release.CLIENT_TO_NODE)
        )
        for envelope in answer.envelopes:
            if not isinstance(envelope.message, Progress):
                return envelope.message
            deadline = time.monotonic() + silence_s
        if not answer.unanswered:  # the node has restarted and does not know the request
            return None
        sent = []
    return None


def statuses_of(
    addresses: Sequence[str], timeout_s: float, context: SocketContext, call: str = "status"
) -> dict[str, Any]:
    """Call the method `call` on all nodes in parallel, and return the answers by address.

    For a node that does not answer, the value is a string with the reason.
    """
    answers = in_parallel(lambda at: _answer_of(at, timeout_s, context, call), addresses)
    return dict(zip(addresses, answers))


def refusal_of(address: str, timeout_s: float, context: SocketContext) -> str:
    """Return why the node or master at `address` refuses this client, or "" if it does not."""
    try:
        _call(address, timeout_s, context, "_zerorpc_ping")
    except (Incompatible, KeyRefused) as error:
        return str(error)
    except (Unreachable, zerorpc.TimeoutExpired, zerorpc.RemoteError):
        pass
    return ""


def note_other_versions(statuses: StatusByAddress) -> None:
    """Add an "incompatible" entry to the status of each node whose client protocol differs.

    Such nodes still report their status, because that call does not check protocol versions. The
    status of a node that is too old may lack keys, so it is replaced by an error message.
    """
    for address, status in statuses.items():
        if isinstance(status, dict):
            node = f"the node at {address}"
            version = version_in(status)
            theirs = {"client": status.get("protocol", 0)}
            if reason := release.too_old(node, version):
                statuses[address] = reason
            elif reason := release.mismatch(node, version, theirs, "this client"):
                status.setdefault("incompatible", {})["this client"] = reason


def _answer_of(address: str, timeout_s: float, context: SocketContext, call: str) -> Any:
    try:
        return _call(address, timeout_s, context, call)
    except Incompatible as error:
        return str(error)
    except (Unreachable, zerorpc.TimeoutExpired, zerorpc.RemoteError) as error:
        return f"no answer: {error}"


def _call(address: str, timeout_s: float, context: SocketContext, call: str) -> Any:
    asked = partial(on_connection, address, timeout_s, context, lambda connection: connection(call))
    try:
        return asked()
    except Unresolved:
        raise
    except ConnectionLost:  # retry once: a server closes connections when it changes its key
        return asked()
