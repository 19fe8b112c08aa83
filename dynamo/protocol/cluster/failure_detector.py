"""Failure detection: each node's own opinion of which members are up.

Nodes don't tell each other who is down. Each judges only by its own contacts, so a network fault
between some nodes does not mislead the others. A member counts as down when the driver reports that
it is silent (`RequestLost`), and as up when any message comes from it. Meanwhile it is pinged
periodically.

A late reply is not a sign of failure, because a busy member answers late. If it counted as down,
requests would fail that could succeed, and their callers would send it the same work again.

Source: the Dynamo paper, section 4.8.3.
"""

import math
from collections.abc import Callable, Iterable

from dynamo.protocol.messages import Envelope, Handlers, Ping, Pong, RequestLost
from dynamo.protocol.settings import Settings


class FailureDetector:
    """The members of the ring, and which of them `me` considers up."""

    def __init__(
        self, me: str, members: Iterable[str], settings: Settings, next_id: Callable[[], int]
    ) -> None:
        self._me = me
        self._members = frozenset(members)
        self.others = self._others()
        """All members except this node, in order of name."""
        self._settings = settings
        self._next_id = next_id
        self._down: dict[str, float] = {}
        """Member that is considered down -> when to ping it next."""
        self.idle_until = math.inf
        """When the next ping is due."""
        self._down_since: dict[str, float] = {}
        self.up: frozenset[str] = self._members
        """The members that are considered up, including this node."""
        self.others_up = self.others
        """The other members that are considered up, sorted by name."""
        self.handlers: Handlers = {Ping: self._on_ping}

    def set_members(self, members: Iterable[str]) -> None:
        """Replace the members; a new one is considered up."""
        members = frozenset(members)
        if members != self._members:
            self._members = members
            self.others = self._others()
            self._down = {name: at for name, at in self._down.items() if name in members}
            self._down_since = {name: self._down_since[name] for name in self._down}
            self._update()

    def mark_alive(self, envelope: Envelope) -> None:
        """Mark the sender of `envelope` as up, because a message from it has arrived."""
        if envelope.sender in self._down and not isinstance(envelope.message, RequestLost):
            del self._down[envelope.sender], self._down_since[envelope.sender]
            self._update()

    def mark_down(self, member: str, now: float) -> None:
        """Mark a member as down, and schedule pings to detect its return."""
        if member in self._members and member != self._me and member not in self._down:
            self._down[member] = now + self._settings.ping_s
            self._down_since[member] = now
            self._update()

    def is_long_down(self, member: str, now: float) -> bool:
        """Return whether a member has been down too long for requests to wait for it.

        A slow member is down only briefly: any reply marks it as up.
        """
        return now - self._down_since.get(member, now) >= self._settings.suspect_s

    def status(self) -> dict[str, bool]:
        """Return, for each other member, whether this node considers it up."""
        return {member: member in self.up for member in self.others}

    def next_wake(self) -> float:
        return self.idle_until

    def tick(self, now: float) -> Iterable[Envelope]:
        """Ping each member that is down and due for a ping."""
        due = [member for member, at in self._down.items() if at <= now]
        for member in due:
            self._down[member] = now + self._settings.ping_s
        self._plan()
        return [Envelope(self._me, member, Ping(self._next_id())) for member in due]

    def on_reply(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        return []  # the node has already marked the sender of the `Pong` as alive

    def on_lost(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        return []

    def _on_ping(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        return [envelope.reply(Pong(envelope.message.id))]

    def _update(self) -> None:
        self.up = self._members - self._down.keys()
        self.others_up = [name for name in self.others if name not in self._down]
        self._plan()

    def _plan(self) -> None:
        self.idle_until = min(self._down.values(), default=math.inf)

    def _others(self) -> list[str]:
        return sorted(self._members - {self._me})
