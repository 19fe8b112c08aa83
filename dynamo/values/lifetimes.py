"""How `dynamo.update` keeps the time to live of a value."""

import math

from dynamo.values import versions
from dynamo.values.versions import Context, Siblings

_AT_ONCE_S = 1e-6


class UpdateContext(dict[str, int]):
    """The `if_context` of a put that keeps the time to live.

    A program's own store may change keys and accept few options, but it passes the context on. So
    the request travels in the context, down to `Store.put`, which has the real key.
    """

    def __init__(self, context: Context, read_at: float, copy: Siblings | None) -> None:
        super().__init__(context)
        self.read_at = read_at
        self.seen = copy
        """What the get has read, if that is known."""

    def lifetime(
        self, copy: Siblings, ttl_s: float | None, now: float
    ) -> tuple[float | None, bool]:
        """`ttl_s` and `ephemeral` for the put. `copy` may have been read later than the context."""
        is_ephemeral = versions.is_ephemeral(Siblings(self, ()))
        ends = [
            one.expires_at or math.inf
            for one in copy.versions
            if one.value is not None or (self.seen is None and one.expires_at > self.read_at)
        ]
        was_dropped = is_ephemeral and not copy.context
        expires_at = max(ends, default=now if was_dropped else math.inf)
        if ttl_s is None and expires_at < math.inf:
            ttl_s = max(expires_at - now, _AT_ONCE_S)
        return ttl_s, is_ephemeral and ttl_s is not None
