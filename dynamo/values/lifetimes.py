"""How `dynamo.update` keeps the time to live of a value."""

import math

from dynamo.values import versions
from dynamo.values.versions import Context, Siblings

_AT_ONCE_S = 1e-6


class UpdateContext(dict[str, int]):
    """A context that, when passed as `if_context`, makes a put keep the key's time to live.

    A user's wrapper around a store may rewrite keys and accept few options, but it passes the
    context on. So the context is what carries this request to `Store.put`, which sees the real key.
    """

    def __init__(self, context: Context, read_at: float, copy: Siblings | None) -> None:
        super().__init__(context)
        self.read_at = read_at
        self.seen = copy
        """The copy that the preceding get returned, or None if it is not available."""

    def lifetime(
        self, copy: Siblings, ttl_s: float | None, now: float
    ) -> tuple[float | None, bool]:
        """Return the `ttl_s` and `ephemeral` arguments for the put.

        Unless `ttl_s` is given, the new value expires when the values in `copy` would have.
        `copy` may have been read later than this context.
        """
        is_ephemeral = versions.is_ephemeral(Siblings(self, ()))
        expiries = [
            v.expires_at or math.inf
            for v in copy.versions
            if v.value is not None or (self.seen is None and v.expires_at > self.read_at)
        ]
        was_dropped = is_ephemeral and not copy.context
        expires_at = max(expiries, default=now if was_dropped else math.inf)
        if ttl_s is None and expires_at < math.inf:
            ttl_s = max(expires_at - now, _AT_ONCE_S)
        return ttl_s, is_ephemeral and ttl_s is not None
