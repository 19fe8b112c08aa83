"""Whether a node's own disk is slow or hangs, and which requests the node turns away meanwhile.

A node runs no step during a commit, but its process still responds, so no peer considers it
down. Only its own driver can notice a slow disk, by timing each commit:

    state     from                           what the node does
    sound     a commit in time               everything
    overdue   a commit takes `OVERDUE_S`     gives requests back that another node can serve
    hung      it takes `HUNG_S` more         also refuses to store and read copies for other nodes

A node stays overdue until its commits have been in time for `RECOVERY_S`: otherwise clients would
return to a slow disk after each commit. It still serves the requests that have no other node, so a
cluster whose disks are all slow is only slow.
"""

import math

from dynamo.disk.contract import SYNC_MARKER, Write
from dynamo.protocol.messages import Envelope, ErrorReason, FetchCopies, GetRing, StoreCopies
from dynamo.protocol.node import Node, StepResult

OVERDUE_S = 0.5
"""How long a small commit may take before the disk counts as slow (*overdue*)."""
MIN_BYTES_PER_S = 4 << 20
"""The slowest acceptable write rate. A commit's deadline is extended by its size at this rate."""
HUNG_S = 1.5
RECOVERY_S = 3.0


class DiskWatch:
    """Times the commits of one disk. All times are monotonic, with the same origin.

    >>> watch, step = DiskWatch(), StepResult([Write(b"key", b"")], True, [])
    >>> watch.begin(step, now=10.0)
    >>> watch.is_overdue(10.2), watch.is_overdue(10.8), watch.is_hung(10.8)
    (False, True, False)
    >>> watch.end(now=11.0); watch.overdue_s(12.0), watch.probe_at
    (1.0, 14.0)
    >>> watch.begin(step, now=14.0); watch.end(now=14.1); watch.is_overdue(14.1)
    False
    """

    def __init__(self) -> None:
        self.due_at = math.inf
        """When the commit in progress becomes overdue; infinite if there is none."""
        self.probe_at = math.inf
        """From this time on a commit with fsync can show that the disk has recovered."""
        self._began_at = 0.0
        self._syncs = False
        self._late_s = 0.0
        """The duration of the last overdue commit; 0.0 once the disk has recovered."""

    def begin(self, step: StepResult, now: float) -> None:
        size_bytes = sum([len(write.value or b"") for write in step.writes])
        self._began_at = now
        self._syncs = step.sync
        self.due_at = now + OVERDUE_S + size_bytes / MIN_BYTES_PER_S

    def end(self, now: float) -> None:
        if now >= self.due_at:
            self._late_s = now - self._began_at
            self.probe_at = now + RECOVERY_S
        elif self._syncs and self._began_at >= self.probe_at:
            self._late_s = 0.0
            self.probe_at = math.inf
        self.due_at = math.inf

    def with_probe(self, step: StepResult, now: float) -> StepResult:
        """Return `step`, with an fsync added if it is time to test whether the disk recovered.

        Clients avoid a slow node, so it may have no other writes that would show the recovery.
        """
        if now < self.probe_at:
            return step
        return step._replace(writes=step.writes or [Write(SYNC_MARKER, b"")], sync=True)

    def overdue_s(self, now: float) -> float:
        """Return the duration of the current or last overdue commit; 0.0 if the disk is healthy."""
        return max(self._late_s, now - self._began_at if now >= self.due_at else 0.0)

    def is_overdue(self, now: float) -> bool:
        return self._late_s > 0 or now >= self.due_at

    def is_hung(self, now: float) -> bool:
        return now >= self.due_at + HUNG_S

    def reply_to(self, request: Envelope, node: Node, now: float) -> Envelope | None:
        """Return an immediate reply because the disk is slow, or None if `request` should wait."""
        message = request.message
        if not self.is_overdue(now):
            return None
        if isinstance(message, GetRing):  # a new client is blocked until it receives the ring
            return node.coordinator.ring_reply(request)
        if request.may_return:
            return node.coordinator.give_back(request, now)
        if isinstance(message, StoreCopies | FetchCopies) and self.is_hung(now):
            return request.decline(ErrorReason.OVERDUE, f"the disk of {node.name} hangs")
        return None
