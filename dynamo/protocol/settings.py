"""Settings of the protocol, each with its unit and default."""

from collections.abc import Callable
from dataclasses import dataclass

LONGEST_REQUEST_S = 900.0
"""Progress prolongs no request beyond this, which is far less than the default `reap_after_s`."""


@dataclass(frozen=True)
class Settings:
    """Replication, timeouts and limits of one cluster. A request can override n, r, w and
    timeout_s."""

    n: int = 3
    """Replicas of each key in a new cluster. An existing cluster has its n in the ring state."""
    r: int = 2
    """Copies that a get merges before it answers; 0 for a majority of the replicas."""
    w: int = 2
    """Copies on disk before a put is acknowledged; 0 for a majority of the replicas."""
    timeout_s: float = 10.0
    """How long a request may be without an answer or `Progress`."""
    resend_s: float = 0.5
    """How long to wait for a replica's reply before the request is sent again."""
    suspect_s: float = 1.0
    """How long a member must be down before requests stop waiting for it."""
    ping_s: float = 1.0
    """How often a member that is considered down is pinged."""
    gossip_s: float = 1.0
    """How often a node compares its ring state with another member's; 0 for never."""
    handoff_batch: int = 64
    """Hints in flight to one owner, at most."""
    handoff_bytes: int = 8 << 20
    """Size of the hints in flight to one owner, at most. A larger copy is sent alone."""
    hint_retry_s: float = 5.0
    """How long hinted handoff pauses after an owner refused a hint, for example with a full
    disk."""
    hints_limit: int = 1_000_000
    """Hints that one node stores, at most. Beyond it writes of further hints fail with
    `Overloaded`."""
    read_repair_wait_s: float = 1.0
    """How long an answered get waits for late copies before read repair."""
    pending_limit: int = 20_000
    """Requests that one node coordinates at the same time. Beyond it they fail with
    `Overloaded`."""
    clock_slack_s: float = 60.0
    """How much the clocks of machines may differ. Ephemeral copies are dropped this long after
    they expire."""
    expiry_batch: int = 256
    """Ephemeral copies dropped in one step, at most."""
    pending_bytes: int = 256 << 20
    """Size of all values of the requests that one node coordinates. Beyond it they fail with
    `Overloaded`."""
    reap_after_s: float = 3600.0
    """Longer than any message can be in flight. A tombstone is dropped after two checks by all
    members, at least this far apart, and another such interval; 0 for never."""
    anti_entropy_s: float = 10.0
    """How often a node compares hash trees with each other owner of its partitions; 0 for never."""
    exchange_window: int = 128
    """Copies in flight between two owners during anti-entropy."""
    scrub_interval_s: float = 7 * 86400.0
    """How often the scrub reads all copies, checks their checksums and corrects their index
    entries; 0 for never."""
    latency_target_s: float = 0.1
    """Bulk work yields to keep the 99th percentile of an application's requests below this; 0 for
    never."""
    reserved_keys: frozenset[str] = frozenset()
    """Small keys that operators need in order to help a full cluster. A full disk stores their
    values in its reserve."""
    summarize: Callable[[str, str, memoryview], bytes] = lambda kind, key, value: b""
    """Makes the short description of a value that a listing can ask for; b"" for none. Only the
    layers above know what values mean."""

    @property
    def silence_s(self) -> float:
        """How long a transfer between members waits for a reply or `Progress`."""
        return 5 * self.suspect_s

    def read_quorum(self, n: int) -> int:
        """R for a key with `n` replicas."""
        return quorum(self.r, n)

    def write_quorum(self, n: int) -> int:
        """W for a key with `n` replicas."""
        return quorum(self.w, n)

    def sources(self, n: int) -> int:
        """So many of `n` replicas include one with each acknowledged write: a put is on W of them,
        and a compare-and-set on a majority."""
        return n - min(self.write_quorum(n), quorum(0, n)) + 1


def quorum(configured: int, n: int) -> int:
    """How many of `n` replicas must answer.

    >>> quorum(0, n=5), quorum(2, n=5), quorum(2, n=1)
    (3, 2, 1)
    """
    return min(configured, n) or n // 2 + 1
