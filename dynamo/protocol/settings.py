"""Settings of the protocol, each with its unit and default."""

from collections.abc import Callable
from dataclasses import dataclass

MAX_REQUEST_S = 900.0
"""The limit up to which `Progress` can extend a request's duration.

It is far below the default `reap_after_s`, which must outlast every message in flight.
"""


@dataclass(frozen=True)
class Settings:
    """The replication settings, timeouts and limits of a cluster.

    A request can override `n`, `r`, `w` and `timeout_s`.
    """

    n: int = 3
    """Replicas of each key in a new cluster. An existing cluster has its n in the ring state."""
    r: int = 2
    """Copies that a get merges before it answers; 0 for a majority of the replicas."""
    w: int = 2
    """Copies on disk before a put is acknowledged; 0 for a majority of the replicas."""
    timeout_s: float = 10.0
    """How long a request may go without a reply or a `Progress` notice before it fails."""
    resend_s: float = 0.5
    """How long to wait for a replica's reply before the request is sent again."""
    suspect_s: float = 1.0
    """How long a member must be down before requests stop waiting for it."""
    ping_s: float = 1.0
    """How often a member that is considered down is pinged."""
    gossip_s: float = 1.0
    """How often a node compares its ring state with another member's; 0 for never."""
    handoff_batch: int = 64
    """The maximum number of hints in flight to one owner."""
    handoff_bytes: int = 8 << 20
    """The maximum size of the hints in flight to one owner. A larger hint is sent alone."""
    hint_retry_s: float = 5.0
    """How long a handoff waits before it offers refused copies again, as to a full node."""
    hints_limit: int = 1_000_000
    """The maximum number of hints on one node. Further hints are refused with `Overloaded`."""
    read_repair_wait_s: float = 1.0
    """How long an answered get waits for late copies before read repair."""
    pending_limit: int = 20_000
    """The most requests that a node coordinates at once. Further ones fail with `Overloaded`."""
    clock_slack_s: float = 60.0
    """The tolerated clock skew. Ephemeral copies are dropped this long after they expire."""
    expiry_batch: int = 256
    """The maximum number of ephemeral copies that one step drops."""
    pending_bytes: int = 256 << 20
    """The maximum total size of the values in the requests that a node coordinates.

    Further requests fail with `Overloaded`.
    """
    reap_after_s: float = 3600.0
    """The interval between the stages of reaping a tombstone; 0 turns reaping off.

    All members check a tombstone twice, at least this far apart, and it is dropped one interval
    later. The interval must be longer than any message can be in flight.
    """
    anti_entropy_s: float = 10.0
    """How often a node compares hash trees with each other owner of its partitions; 0 for never."""
    exchange_window: int = 128
    """The maximum number of copies in flight between two owners during anti-entropy."""
    scrub_interval_s: float = 7 * 86400.0
    """How often the scrub verifies each copy's checksum and index entry; 0 for never."""
    latency_target_s: float = 0.1
    """The target for applications' 99th-percentile latency.

    Bulk work is throttled to meet the target. 0 turns throttling off.
    """
    compression: str = "lz4"
    """The setting in this node's cluster.ini; see `dynamo.protocol.cluster.zstd_switch`."""
    reserved_keys: frozenset[str] = frozenset()
    """Keys that may use a full disk's reserved space, because operators need them to recover.

    Their values must be small.
    """
    summarize: Callable[[str, str, memoryview], bytes] = lambda kind, key, value: b""
    """A function that returns a short summary of a value for a listing, or b"" for none.

    Higher layers supply it, because only they know what the values mean.
    """

    @property
    def silence_s(self) -> float:
        """How long a transfer between members waits for a reply or `Progress`."""
        return 5 * self.suspect_s

    def read_quorum(self, n: int) -> int:
        """Return R for a key with `n` replicas."""
        return quorum(self.r, n)

    def write_quorum(self, n: int) -> int:
        """Return W for a key with `n` replicas."""
        return quorum(self.w, n)

    def sources(self, n: int) -> int:
        """Return how many of `n` replicas must be read to find every acknowledged write.

        A put is stored on at least W replicas, and a compare-and-set on a majority.
        """
        return n - min(self.write_quorum(n), quorum(0, n)) + 1


def quorum(configured: int, n: int) -> int:
    """Return how many of `n` replicas must answer. A `configured` value of 0 means a majority.

    >>> quorum(0, n=5), quorum(2, n=5), quorum(2, n=1)
    (3, 2, 1)
    """
    return min(configured, n) or n // 2 + 1
