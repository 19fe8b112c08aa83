"""Orders a client's writes of one key, so that they can overlap and the last one still wins.

Only blind writes take part: puts and deletes without a context or a condition. Timestamps order
these writes. But a put can move to a later timestamp while it is in progress: when it is coalesced
with newer puts, and when it is rewritten after it has met a newer write
(`dynamo.protocol.overtaken`). Three rules keep the order all the same:

1. A new write receives a later timestamp than the client's earlier writes of the key, and than the
   writes that those have met.
2. An asynchronous put is *followed* once the next write of its key has begun. A followed put keeps
   its timestamp, unless a batch replaces its value by that of a later put.
3. So a followed put may be unable to replace a write that came from a faster clock. It then waits,
   and succeeds only when a later write of the client does.

No write waits for an earlier one.
"""

from collections.abc import Iterable
from heapq import heappop, heappush
from threading import RLock
from weakref import WeakValueDictionary

from dynamo.protocol.messages import PutReply

STEP_S = 2e-6
"""The minimum difference between the timestamps of two writes. Nodes compare whole microseconds."""


class KeyOrder:
    """The order of a client's overlapping writes of one key. Only the router may use it.

    Each write has a *turn*, a number that is higher for later writes.
    """

    __slots__ = (
        "__weakref__",
        "_running",
        "_stored_reply",
        "_stored_turn",
        "_waiting",
        "last_turn",
        "latest_at",
    )

    def __init__(self) -> None:
        self.last_turn = 0
        self.latest_at = 0.0
        """The timestamp that the next write must exceed."""
        self._running = 0
        self._stored_turn = 0
        """The turn of the last write that has succeeded."""
        self._stored_reply: PutReply | None = None
        self._waiting: list[int] | None = None
        """A heap of the turns of the puts that wait for a later write. Few orders need one."""

    def begin(self, turn: int, written_at: float) -> None:
        """Record a new write, whose timestamp exceeds `latest_at`."""
        self._running += 1
        self.last_turn = turn
        self.latest_at = written_at

    def note(self, written_at: float) -> None:
        """Make all further writes later than this timestamp."""
        if written_at > self.latest_at:
            self.latest_at = written_at

    def wait(self, turn: int) -> None:
        """Make a followed put depend on the later writes. Call `end` for the put next."""
        self._waiting = self._waiting or []
        heappush(self._waiting, turn)

    def end(self, turn: int, reply: PutReply | None) -> list[tuple[int, PutReply | None]]:
        """Record the reply to a successful write, or None for any other end.

        Returns:
            The turn of each waiting put that is now decided, with the reply to the later write
            that has replaced it, or with None if no such write is left.
        """
        self._running -= 1
        if reply is not None and turn > self._stored_turn:
            self._stored_turn = turn
            self._stored_reply = reply
        decided: list[tuple[int, PutReply | None]] = []
        while self._waiting and (self._waiting[0] < self._stored_turn or not self._running):
            waiting = heappop(self._waiting)
            decided.append((waiting, self._stored_reply if waiting < self._stored_turn else None))
        return decided


class PutOrder:
    """Finds the `KeyOrder` of each key with an unfinished `put_async`. It is thread-safe.

    An order lasts while any write refers to it. A caller must look it up before it reads the clock
    for its write, because an earlier put may move to a later timestamp and end at any moment.
    """

    def __init__(self) -> None:
        self._orders: WeakValueDictionary[str, KeyOrder] = WeakValueDictionary()
        self._lock = RLock()

    def for_async_put(self, key: str) -> dict[str, KeyOrder]:
        """Return the order of `key`, and create it if necessary."""
        with self._lock:
            return {key: self._orders.setdefault(key, KeyOrder())}

    def for_awaited_write(self, keys: Iterable[str]) -> dict[str, KeyOrder]:
        """Return the existing orders of `keys`. The caller waits, so it needs no new ones."""
        if not self._orders:
            return {}
        return {key: order for key in keys if (order := self._orders.get(key))}
