"""Keeps an unfinished `put_async` from replacing the same client's later write of its key.

Timestamps order the writes of a key, and each call reads the clock. But a put can move to a later
timestamp while it is in progress: when it is coalesced with newer puts, and when it is rewritten
after meeting a newer write (`dynamo.protocol.overtaken`). A put is *followed* once its client has
begun another write of the same key, and from then on it must not move past that write.

No write waits for another, and no lock is needed. A caller reports its write *before* it reads the
clock, and the client's thread asks whether a put is followed *after* the clock was read for the
put's new timestamp. So if the answer is no, any following write has a later timestamp still.
"""

from collections.abc import Iterable


class PutOrder:
    """Tracks which of a client's asynchronous puts are followed. It is thread-safe.

    >>> order, put = PutOrder(), object()
    >>> order.add("colour", put)
    >>> order.is_followed("colour", put)
    False
    >>> order.begin_write(["colour"])
    >>> order.is_followed("colour", put)
    True
    """

    def __init__(self) -> None:
        self._last: dict[str, object] = {}
        """For each key, the unfinished put that no other write has followed."""

    def begin_write(self, keys: Iterable[str]) -> None:
        """Mark the unfinished puts of `keys` as followed. Call this before you read the clock."""
        if self._last:
            for key in keys:
                self._last.pop(key, None)

    def add(self, key: str, put: object) -> None:
        self._last[key] = put

    def remove(self, key: str, put: object) -> None:
        """Forget a finished put."""
        # A put that another thread adds just now may be removed instead. It then counts as
        # followed, which is safe.
        if self._last.get(key) is put:
            self._last.pop(key, None)

    def is_followed(self, key: str, put: object) -> bool:
        return self._last.get(key) is not put
