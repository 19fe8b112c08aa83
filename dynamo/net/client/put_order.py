"""Keeps an unfinished `put_async` from replacing the same client's later write of its key.

Only blind writes take part: puts and deletes without a context or a condition. Timestamps order
these writes, and each call reads the clock. But a put can move to a later timestamp while it is in
progress: when it is coalesced with newer puts, and when it is rewritten after it has met a newer
write (`dynamo.protocol.overtaken`).

A put is *followed* once its client has begun another write of the same key. A followed put is not
coalesced with other keys. If it meets a newer write, it is done instead of being rewritten, because
the following write would replace it anyway.

No write waits for another, and no lock is needed. A caller reports its write before it reads the
clock. The client's thread chooses a put's new timestamp before it asks whether the put is followed.
So if the put is not followed yet, any write that follows it has a later timestamp.
"""

from collections.abc import Iterable
from weakref import WeakValueDictionary


class PutOrder:
    """Tracks which of a client's asynchronous puts are followed. It is thread-safe."""

    def __init__(self) -> None:
        self._last: WeakValueDictionary[str, object] = WeakValueDictionary()
        """For each key, the unfinished put that no other write has followed."""

    def begin_write(self, keys: Iterable[str]) -> None:
        """Mark the unfinished puts of `keys` as followed. Call this before you read the clock."""
        if self._last:
            for key in keys:
                self._last.pop(key, None)

    def add(self, key: str, put: object) -> None:
        """Track `put` until it is garbage-collected."""
        self._last[key] = put

    def is_followed(self, key: str, put: object) -> bool:
        return self._last.get(key) is not put
