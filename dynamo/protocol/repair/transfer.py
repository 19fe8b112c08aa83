"""One pass of a handoff over a range of the disk, whose records are sent in batches.

All three kinds of handoff (hinted, ownership and ephemeral) follow the same rules:

- An unanswered request is resent unchanged. So an acknowledgement counts however late it arrives,
  and it counts for exactly the copy that was sent.
- A refused copy is left for the next pass, whatever the reason, and the pass continues behind it.
"""

import math
from collections.abc import Callable, Iterable, Iterator

from dynamo.disk.readable import readable
from dynamo.disk.write_batch import WriteBatch
from dynamo.errors import CorruptData
from dynamo.protocol.component import NodeContext
from dynamo.protocol.messages import Envelope

PAUSE_S = 0.02
"""The pause after a batch that had nothing to send."""
MIN_BACKOFF_SHARE = 0.05
"""The shortest pause after a refusal, as a fraction of `Settings.hint_retry_s`."""


class Transfer:
    """The position, the unanswered requests and the pace of a pass over the keys in `span`."""

    def __init__(self, node: NodeContext, span: tuple[bytes, bytes]) -> None:
        self._node = node
        self._position, self._stop = span
        self._is_at_end = False
        self._sent_at = 0.0
        self._refused_bytes = 0
        """The size of the current batch's refused copies."""
        self.has_refusals = False
        """Whether any copy of this pass was refused."""
        self.unanswered: dict[int, Envelope] = {}
        self.due_at = -math.inf
        """When to call `advance`, or to begin the next pass if this pass has ended."""

    @property
    def has_ended(self) -> bool:
        return self._is_at_end and not self.unanswered

    def outlines(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield the remaining disk keys and records, as of this step and without large values.

        If the caller stops at a record, the next batch begins with that record.
        """
        staging = self._node.staging
        for disk_key, outline in readable(staging.disk.outlines, self._position, self._stop):
            self._position = disk_key
            current = staging.outline(disk_key) if staging.changes(disk_key) else outline
            if current is not None:
                yield disk_key, current
        self._is_at_end = True

    def advance(self, next_batch: Callable[[], Iterable[Envelope]], now: float) -> list[Envelope]:
        """Return the unanswered requests again, or else the requests of `next_batch`."""
        if not self.unanswered:
            self._sent_at = now
            self._refused_bytes = 0
            self.unanswered = {request.message.id: request for request in next_batch()}
        if self.unanswered:
            self.due_at = now + self._node.settings.suspect_s
        else:
            self.due_at = now + max(self._node.admission.pause_s(PAUSE_S), self._backoff_s())
        return list(self.unanswered.values())

    def on_progress(self, id: int, now: float) -> None:
        if id in self.unanswered:
            self.due_at = now + self._node.settings.silence_s

    def count_refusal(self, size_bytes: int) -> None:
        """Record that copies of this size are left for the next pass."""
        self.has_refusals = True
        self._refused_bytes += size_bytes

    def end_request(self, id: int, now: float) -> None:
        """Stop waiting for a request, and schedule the next batch if the request was the last."""
        del self.unanswered[id]
        if not self.unanswered:
            rest_s = self._node.admission.rest_s(now - self._sent_at)
            self.due_at = now + max(rest_s, self._backoff_s())

    def _backoff_s(self) -> float:
        """Return a pause that limits refused traffic to `handoff_bytes` per `hint_retry_s`."""
        settings = self._node.settings
        if self._is_at_end and self.has_refusals:
            return settings.hint_retry_s
        if not self._refused_bytes:
            return 0.0
        share = max(self._refused_bytes / settings.handoff_bytes, MIN_BACKOFF_SHARE)
        return settings.hint_retry_s * min(share, 1.0)


def read_record(staging: WriteBatch, disk_key: bytes) -> bytes | None:
    """Return an encoded copy or hint, None if there is none, or b"" if it is unreadable."""
    try:
        return staging.get(disk_key)
    except CorruptData:
        return b""
