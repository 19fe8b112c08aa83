"""Decides which requests of a frame a node carries out, or a proxy forwards, for its caller.

Members of the cluster may send everything. Others can only act as clients. The writes of users to
files must also pass `dynamo.net.server.folder_guard`.
"""

import logging
from collections.abc import Callable, Iterable, Mapping

import msgspec

from dynamo.errors import NotPermitted
from dynamo.keyfiles import Role
from dynamo.net.transport.access import Caller
from dynamo.net.wire import Frame
from dynamo.own_keys import OF_ADMINS, OF_SERVERS
from dynamo.protocol.messages import (
    OPERATORS,
    ClearPlan,
    CommitPlan,
    DropCorrupt,
    DropEphemeral,
    Envelope,
    ErrorReason,
    ErrorReply,
    FetchCopies,
    FetchHints,
    Get,
    GetCluster,
    GetRing,
    GiveUpPartitions,
    ListKeys,
    ListProposals,
    Message,
    Put,
    StageChange,
)

log = logging.getLogger("dynamo.access")

CLIENTS = ("client-", OPERATORS)
"""The prefixes of clients' sender names (`dynamo.net.client`, `dynamo.net.transport.probe`)."""
READS = (Get, GetRing, ListKeys)
"""The request types that a sandboxed task may send, besides puts."""
ROLES: Mapping[type, tuple[Role, str]] = {
    **dict.fromkeys(
        (*READS, GetCluster, FetchCopies, FetchHints, ListProposals), (Role.READER, "read")
    ),
    Put: (Role.USER, "write"),
    **dict.fromkeys((StageChange, ClearPlan, CommitPlan), (Role.ADMIN, "change the members")),
    DropCorrupt: (Role.ADMIN, "drop a corrupt copy"),
    GiveUpPartitions: (Role.ADMIN, "give up unknown partitions"),
    DropEphemeral: (Role.SERVER, "drop ephemeral copies"),
}
"""For each request type, the required role and a description for error messages.

Only members of the cluster may send the types that are not listed.
"""
RESERVED: Mapping[str, Role] = {
    **dict.fromkeys(OF_ADMINS, Role.ADMIN),
    **dict.fromkeys(OF_SERVERS, Role.SERVER),
}
"""The prefixes of the cluster's own keys, each with the role required to write them."""
_PREFIXES = tuple(RESERVED)

Refusal = Callable[[Message], str]
"""A function that returns why a request is refused, or "" if it is permitted."""


def refusal_for(caller: Caller) -> Refusal:
    """Return a function that says why the caller's role forbids a request, or "" if it doesn't.

    >>> from dynamo.protocol.messages import Item
    >>> refusal_for(Caller("ann", Role.READER))(Put(1, (Item("colour", b"green"),), 0.0))
    'ann (reader) may not write: that needs the role user'
    """

    def refusal(message: Message) -> str:
        role, action = ROLES.get(type(message), (Role.SERVER, f"send {type(message).__name__}"))
        if isinstance(message, Put):
            reserved = [item.key for item in message.items if item.key.startswith(_PREFIXES)]
            for prefix, reserved_for in RESERVED.items() if reserved else ():
                if any(key.startswith(prefix) for key in reserved):
                    role = reserved_for
                    action = f"write keys that begin with {prefix}"
        reason = caller.refusal(role, action)
        if role is Role.ADMIN and not reason:
            by = f"{caller.name} ({caller.role})" if caller.name else "someone without a key"
            log.warning("%s may %s: %s", by, action, type(message).__name__)
        return reason

    return refusal


def refusal_for_task(writable: Iterable[str]) -> Refusal:
    """Return a function that says why a sandboxed task may not send a request, or "" if it may.

    The task may read all keys, but write only keys that begin with a prefix in `writable`.

    >>> from dynamo.protocol.messages import Item
    >>> refusal = refusal_for_task(["mine:"])
    >>> [refusal(Put(1, (Item(key, b""),), 0.0)) for key in ("mine:1", "yours:1")]
    ['', "a sandboxed task can write only its own keys, not 'yours:1'"]
    """
    prefixes = tuple(writable)

    def refusal(message: Message) -> str:
        if isinstance(message, READS):
            return ""
        if not isinstance(message, Put):
            return "a sandboxed task can only get and put"
        outside = [key for key in message.keys if not key.startswith(prefixes)]
        return (
            f"a sandboxed task can write only its own keys, not {outside[0]!r}" if outside else ""
        )

    return refusal


def filter_frame(frame: Frame, refusal: Refusal) -> tuple[Frame, list[Envelope]]:
    """Split a client's frame into a frame of permitted requests and error replies for the rest.

    Raises `NotPermitted` if the frame claims to come from a member, because even an empty
    frame would fetch the replies that are meant for that member.
    """
    if not frame.address.startswith(CLIENTS):
        raise NotPermitted(f"only members of the cluster can call as {frame.address!r}")
    permitted = []
    refused = []
    for envelope in frame.envelopes:
        if envelope.sender != frame.address:
            reason = "only members of the cluster can send requests on behalf of another sender"
        else:
            reason = refusal(envelope.message)
        if reason:
            # ErrorReason.KEY makes the client retry the put's keys one by one, because some
            # of them may be permitted.
            kind = ErrorReason.KEY if isinstance(envelope.message, Put) else ErrorReason.REQUEST
            failed = ErrorReply(envelope.message.id, kind, reason, refusal=NotPermitted.__name__)
            refused.append(Envelope(envelope.receiver, frame.address, failed))
        else:
            permitted.append(envelope)
    return msgspec.structs.replace(frame, envelopes=permitted), refused
