"""A key as a *register*: one state, which a compare-and-set replaces only if it is as expected.

These functions say what that does to a copy. `dynamo.protocol.paxos` makes the owners of a key
agree on the order of such changes; a store with one replica needs only a lock.
"""

import re
from hashlib import blake2b

from dynamo.values import versions
from dynamo.values.contexts import NOTHING_SEEN, clock_count, clock_time
from dynamo.values.versions import Siblings

ABSENT = ""
"""The version of a key without a value."""
NOT_EPHEMERAL = "compare-and-set can't be used on a key that has an ephemeral value"
"""The error message for a compare-and-set on an ephemeral key.

Nodes drop ephemeral keys independently, so an old proposal could bring such a key back.
"""
TICK_S = 2e-6
"""An increment that makes a timestamp later even after rounding to microseconds."""


def version_of(copy: Siblings) -> str:
    """Return the version string that compare-and-set checks, a hash of the copy's live writes.

    Writing the same value again gives a new version.

    >>> once = written(versions.EMPTY, b"green", clock=1.0)
    >>> version_of(once) == version_of(written(once, b"green", clock=1.0))
    False
    >>> version_of(written(once, None, clock=1.0))
    ''
    """
    writes = {clock_count(v.value, v.written_at) for v in copy.versions if v.value is not None}
    return blake2b(repr(sorted(writes)).encode(), digest_size=8).hexdigest() if writes else ABSENT


def is_version(text: object) -> bool:
    """Return whether `text` has the form of a non-empty result of `version_of`."""
    return isinstance(text, str) and re.fullmatch("[0-9a-f]{16}", text) is not None


def written(copy: Siblings, value: bytes | None, clock: float, expires_at: float = 0.0) -> Siblings:
    """Return `copy` after a write that replaces all its versions, even if `clock` is slow."""
    return versions.update(copy, None, "", value, max(clock, time_after(copy)), expires_at)


def without_expired(copy: Siblings, wall: float) -> Siblings:
    """Return `copy` after deleting the values that have expired at the time `wall`.

    If those values were only hidden, a node with a slower clock would show them again.
    """
    visible = versions.as_of(copy, wall)
    if visible.values == copy.values:
        return copy
    if not visible.values:
        return written(copy, None, clock=0.0)
    # Some siblings are still live. Removing the expired versions while keeping the context makes
    # other replicas treat them as replaced.
    kept = tuple(version for version in copy.versions if version in visible.versions)
    at = time_after(copy)
    actor = f"expiry-{clock_count(None, at):x}"
    return versions.update(copy._replace(versions=kept), NOTHING_SEEN, actor, None, at)


def time_after(copy: Siblings) -> float:
    """Return a timestamp just after that of the newest write in `copy`."""
    return clock_time(versions.newest_write(copy)) + TICK_S
