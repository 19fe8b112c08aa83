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

OPERATORS = "asking-"
CLIENTS = ("client-", OPERATORS)
"""Names of clients begin with one of these (`dynamo.net.client`, `dynamo.net.transport.probe`).
Those of `dynamo.net.client.admin` have the second."""
READS = (Get, GetRing, ListKeys)
"""What a sandboxed task may send, besides puts."""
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
"""The role that a request needs, and what it does. All others are for members only."""
RESERVED: Mapping[str, Role] = {
    **dict.fromkeys(OF_ADMINS, Role.ADMIN),
    **dict.fromkeys(OF_SERVERS, Role.SERVER),
}
"""Keys with these prefixes belong to the cluster itself; writing them needs this role."""
_PREFIXES = tuple(RESERVED)

Refusal = Callable[[Message], str]
"""Returns why a request is refused; "" if it is permitted."""


def refusal_for(caller: Caller) -> Refusal:
    """What a node refuses to a caller with a key.

    >>> from dynamo.protocol.messages import Item
    >>> refusal_for(Caller("ann", Role.READER))(Put(1, (Item("colour", b"green"),), 0.0))
    'ann (reader) may not write: that needs the role user'
    """

    def refusal(message: Message) -> str:
        role, what = ROLES.get(type(message), (Role.SERVER, f"send {type(message).__name__}"))
        if isinstance(message, Put):
            reserved = [item.key for item in message.items if item.key.startswith(_PREFIXES)]
            for prefix, reserved_for in RESERVED.items() if reserved else ():
                if any(key.startswith(prefix) for key in reserved):
                    role = reserved_for
                    what = f"write keys that begin with {prefix}"
        reason = caller.refusal(role, what)
        if role is Role.ADMIN and not reason:
            by = f"{caller.name} ({caller.role})" if caller.name else "someone without a key"
            log.warning("%s may %s: %s", by, what, type(message).__name__)
        return reason

    return refusal


def refusal_for_task(writable: Iterable[str]) -> Refusal:
    """What a proxy refuses to a sandboxed task. It may read everything, and write keys that begin
    with one of the prefixes `writable`.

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
    """The permitted part of a frame that does not come from a member, and the error replies to the
    other requests. Raises `NotPermitted` if it claims to come from one: even a frame without
    requests would fetch the replies to that member."""
    if not frame.address.startswith(CLIENTS):
        raise NotPermitted(f"only members of the cluster can call as {frame.address!r}")
    permitted = []
    refused = []
    for envelope in frame.envelopes:
        if envelope.sender != frame.address:
            reason = "only members of the cluster can send requests in another name"
        else:
            reason = refusal(envelope.message)
        if reason:
            # A client then sends the keys of a put one by one: the others may be permitted.
            kind = ErrorReason.KEY if isinstance(envelope.message, Put) else ErrorReason.REQUEST
            failed = ErrorReply(envelope.message.id, kind, reason, refusal=NotPermitted.__name__)
            refused.append(Envelope(envelope.receiver, frame.address, failed))
        else:
            permitted.append(envelope)
    return msgspec.structs.replace(frame, envelopes=permitted), refused
