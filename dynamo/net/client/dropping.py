"""The client's side of a *drop*, which removes all ephemeral keys with a prefix.

`dynamo.protocol.replica.drops` has the node's side. Nodes of 0.2.0 don't support drops, so each
member is asked first. If any lacks support, the caller deletes key by key instead. The two ways are
never mixed, because deleting a copy that was already dropped writes a non-ephemeral tombstone.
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
"""How long to wait for a member that reports no progress. It continues the drop regardless."""

Replies = Mapping[str, Message | DynamoError]
AskEach = Callable[[Collection[str], Request], Replies]
"""A function that sends a request to members in parallel, and returns their replies by name."""


class Dropper:
    """Drops ephemeral keys by prefix, and remembers which members support that."""

    def __init__(self) -> None:
        self._able: frozenset[str] = frozenset()
        """The members that confirmed the last drop, and so are known to support drops."""

    def drop(self, prefix: str, members: Collection[str], ask_each: AskEach) -> Dropped | None:
        """Ask `members` to drop a prefix, as `dynamo.store.drop_ephemeral` describes.

        The drop is confirmed only if every member of the cluster confirms it, including any
        that `members` omits.
        """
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
