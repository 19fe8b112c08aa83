"""Reads the state of single nodes, without quorums.

A get merges the replicas' copies and repairs differences, so it can't show them. These functions
ask each node separately and change nothing. For commands and tests; programs use
`dynamo.net.client`.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import TypeVar

import dynamo.keyfiles as keyfiles
from dynamo.errors import CorruptData, DynamoError
from dynamo.keyfiles import KeyFile
from dynamo.net.identity import ANY_CLUSTER, Identity
from dynamo.net.transport import probe
from dynamo.net.transport.failures import failure
from dynamo.net.transport.hub import HubThread
from dynamo.net.transport.probe import statuses_of
from dynamo.net.transport.sockets import SocketContext
from dynamo.protocol.messages import (
    ErrorReply,
    FetchCopies,
    FetchCopiesReply,
    FetchHints,
    FetchHintsReply,
    GetRing,
    GetRingReply,
    Message,
    Request,
)
from dynamo.values.versions import Siblings

TIMEOUT_S = 2.0
"""How long a node that accepts connections may take to answer."""
REQUEST_ID = 1
"""The id of all these requests. One id suffices, because each sender asks a node only once."""

Result = TypeVar("Result")


def rings(
    addresses: Sequence[str], timeout_s: float = TIMEOUT_S, cluster: str = ""
) -> dict[str, GetRingReply | DynamoError]:
    """Return the ring known to the node at each "host:port" address, or that node's error.

    With `cluster`, only nodes of a cluster with this name answer.
    """
    nodes = {address: address for address in addresses}
    replies = ask_each(nodes, GetRing(REQUEST_ID), timeout_s, Identity(cluster))
    return {
        address: expected(GetRingReply, reply, "ring", address)
        for address, reply in replies.items()
    }


def copies(
    key: str, addresses: Mapping[str, str], timeout_s: float = TIMEOUT_S
) -> dict[str, Siblings | DynamoError]:
    """Return the copy of `key` on each node of `addresses` (name -> "host:port"), by name.

    It is `dynamo.values.versions.EMPTY` if the node has none, `CorruptData` if the copy fails its
    checksum, and `Unreachable` if the node does not answer.
    """
    replies = ask_each(addresses, FetchCopies(REQUEST_ID, (key,)), timeout_s)
    fetched = {
        node: expected(FetchCopiesReply, reply, "fetch", key) for node, reply in replies.items()
    }
    return {
        node: reply if isinstance(reply, DynamoError) else reply.siblings[0]
        for node, reply in fetched.items()
    }


def hints(key: str, addresses: Mapping[str, str]) -> dict[str, dict[str, Siblings] | DynamoError]:
    """Return each node's hints for `key`, by the name of the owner that they are meant for."""
    replies = ask_each(addresses, FetchHints(REQUEST_ID, key))
    fetched = {
        node: expected(FetchHintsReply, reply, "fetch", key) for node, reply in replies.items()
    }
    return {
        node: reply if isinstance(reply, DynamoError) else reply.hints
        for node, reply in fetched.items()
    }


def ask_each(
    addresses: Mapping[str, str],
    request: Request,
    timeout_s: float = TIMEOUT_S,
    cluster: Identity = ANY_CLUSTER,
) -> dict[str, Message | DynamoError]:
    """Send `request`, whose id must be `REQUEST_ID`, to all nodes at once; return the replies."""

    def ask_all(context: SocketContext) -> dict[str, Message | DynamoError]:
        context.cluster = cluster
        return probe.ask_each(addresses, request, timeout_s, context)

    return in_hub(ask_all)


def answering(addresses: Collection[str], key: KeyFile | None) -> set[str]:
    """Return the addresses at which a node or master answers a client with the access key `key`."""
    answers = in_hub(
        lambda context: statuses_of(list(addresses), TIMEOUT_S, context, "_zerorpc_ping"), key
    )
    return {address for address, answer in answers.items() if not isinstance(answer, str)}


def refusals(addresses: Sequence[str], cluster: str = "") -> dict[str, str]:
    """Return the reason of each node or master that refuses this client, by address.

    With `cluster`, servers of a cluster with another name refuse the client too.
    """

    def ask_all(context: SocketContext) -> list[str]:
        context.cluster = Identity(cluster)
        return probe.in_parallel(lambda at: probe.refusal_of(at, TIMEOUT_S, context), addresses)

    return {address: reason for address, reason in zip(addresses, in_hub(ask_all)) if reason}


def in_hub(work: Callable[[SocketContext], Result], key: KeyFile | None = None) -> Result:
    """Run `work` in a temporary socket thread, and return its result.

    `work` receives a new socket context that uses `key`, by default this process's access key.
    """
    context = SocketContext(key or keyfiles.chosen())
    hub = HubThread("dynamo-inspect", context)
    try:
        return hub.call(lambda: work(context))
    finally:
        hub.close()


def expected(
    kind: type[Result], reply: Message | DynamoError, operation: str, key: str
) -> Result | DynamoError:
    """Return `reply` if it has the type `kind`. Otherwise return an error, without raising it."""
    if isinstance(reply, kind | DynamoError):
        return reply
    if isinstance(reply, ErrorReply):
        return failure(reply, operation, key)
    return CorruptData(f"{operation} of {key!r} got an unexpected {type(reply).__name__}")
