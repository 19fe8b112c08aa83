"""The client's side of a drop; `dynamo.protocol.replica.drops` has the node's.

A node of 0.2.0 can't read the request, so each member is first asked whether it can. If one can't,
none drops: the caller then deletes by name, and a node without the copy would write a lasting
tombstone.
"""

from collections.abc import Callable, Collection, Mapping

from dynamo.errors import DynamoError
from dynamo.net.transport.failures import failure
from dynamo.protocol.messages import (
    DropEphemeral,
    DropEphemeralReply,
    ErrorReason,
    ErrorReply,
    GetRing,
    GetRingReply,
    Message,
    Request,
)
from dynamo.store import Dropped

SILENCE_S = 2.0
"""How long to wait for a member that reports no progress. Its sweep goes on without the caller."""

Replies = Mapping[str, Message | DynamoError]
AskEach = Callable[[Collection[str], Request], Replies]
"""Sends a request to these members at the same time, and returns their replies by name."""


class Dropper:
    """The drops of one client."""

    def __init__(self) -> None:
        self._able: frozenset[str] = frozenset()
        """The members that have confirmed the last drop, and need not be asked first."""

    def drop(self, prefix: str, members: Collection[str], ask_each: AskEach) -> Dropped | None:
        """See `dynamo.store.drop_ephemeral`. If `members` lacks one, the drop is not confirmed."""
        able = [name for name in members if name in self._able]
        unknown = [name for name in members if name not in able]
        for name, reply in ask_each(unknown, GetRing(0)).items():
            if isinstance(reply, GetRingReply):
                if not reply.can_drop:
                    return None
                able.append(name)
        confirmed: dict[str, DropEphemeralReply] = {}
        for name, reply in ask_each(able, DropEphemeral(0, prefix)).items():
            if isinstance(reply, DropEphemeralReply):
                confirmed[name] = reply
            elif isinstance(reply, ErrorReply) and reply.reason is ErrorReason.REQUEST:
                raise failure(reply, "drop", prefix)
        self._able = frozenset(confirmed)
        needed = set(members).union(*(reply.members for reply in confirmed.values()))
        copies = sum(reply.copies for reply in confirmed.values())
        return Dropped(copies, is_confirmed=bool(confirmed) and needed <= confirmed.keys())
