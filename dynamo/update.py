"""Read-modify-write of one key, with retries if another client changes it meanwhile."""

import secrets
import time
from collections.abc import Callable
from typing import Any

from dynamo.errors import Conflict
from dynamo.store import Reading, Store, Written, read_with_versions
from dynamo.values.lifetimes import UpdateContext

_PUBLIC = ["update"]
"""Not `__all__`, which would take names away from programs that `import *`."""

LONGEST_PAUSE_S = 2.0

_random = secrets.SystemRandom()


def update(
    store: Store,
    key: str,
    change: Callable[[Reading], bytes],
    *,
    attempts: int = 10,
    ttl_s: float | None = None,
) -> Written:
    """Read `key` and put the result of `change(reading)`; retry if another client was faster.

    `change` may be called several times. If the key is absent or has expired, `reading.value` is
    None. The new value expires `ttl_s` seconds after the put. By default it expires when the old
    value would have, and never if there was none.

    `store` may be your own wrapper or subclass: only its `get(key)` and its
    `put(key, value, if_context=...)` are called, the latter with `ttl_s` if you give that. With a
    `get` of your own, finding the time to live takes a second read.

    Raises the last `Conflict` after `attempts` attempts. This is best effort, like every
    conditional put: writers that use different nodes may leave siblings. Where that matters, use
    `Store.compare_and_set`.

    >>> from dynamo.store import MemoryStore
    >>> store = MemoryStore()
    >>> for _ in range(3):
    ...     written = update(store, "hits", lambda seen: b"%d" % (int(seen.value or 0) + 1))
    >>> store.get("hits").value
    b'3'
    """
    options: dict[str, Any] = {} if ttl_s is None else {"ttl_s": ttl_s}
    attempt = 0
    while True:
        attempt += 1
        began_at = time.monotonic()
        read_at = time.time()
        reading, copy = read_with_versions(store, key)
        value = change(reading)
        context = UpdateContext(reading.context, read_at, copy)
        try:
            return store.put(key, value, if_context=context, **options)
        except Conflict:
            if attempt >= attempts:
                raise
        # Others take about as long for their attempts. Each conflict doubles the room for them.
        room_s = (time.monotonic() - began_at) * 2 ** min(attempt, 20)
        time.sleep(_random.uniform(0.0, min(room_s, LONGEST_PAUSE_S)))
