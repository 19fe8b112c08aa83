"""Corruption repair: replace copies that fail their checksum from the other replicas.

A corrupt copy is neither read nor written. A write would make a new copy, which would count in
quorums although it may lack a write that only it and one other replica had. Instead this node reads
the other owners' copies, merges them, and replaces the corrupt copy with the result.

An acknowledged write is on W of N owners. If this node was one of them, W - 1 others still
store it, so any N - W + 1 other owners include it (`Settings.sources`). The repair needs that
many copies, not counting bootstrapping owners and corrupt copies. If too few remain, it waits
for replies from all other owners, which together hold everything that has survived.

If no owner has a copy, the corrupt copy is dropped only if one of them is complete, or if
N - W + 1 of them are `BEHIND` (`dynamo.protocol.replica.bootstrap`). These can't become complete
first, because their bootstraps wait for this repair.
"""

import math
from collections import deque
from collections.abc import Callable, Collection, Iterable
from itertools import islice
from typing import Any

from dynamo.disk.contract import DAMAGE_REMEDY, copy_key
from dynamo.errors import CorruptData
from dynamo.protocol.component import NodeContext, Requester
from dynamo.protocol.messages import (
    DropCorrupt,
    DropCorruptReply,
    Envelope,
    ErrorReason,
    ErrorReply,
    FetchCopiesReply,
)
from dynamo.protocol.replica.replica import Replica
from dynamo.protocol.requests.quorum import ReplicaReads
from dynamo.values.ring import RECORDS

CONCURRENT = 8
"""The maximum number of concurrent repairs, limited because each holds values in memory."""
QUEUE_LIMIT = 10_000
"""Maximum number of keys in the queue. Further ones are found again when they are next read."""
SHOWN = 5
"""The number of corrupt keys that `status` lists by name."""
NO_OTHER_COPY = "no other copy"


class CorruptionRepair(Requester):
    """Queues a node's corrupt copies, and replaces them with data from the other replicas."""

    def __init__(
        self, node: NodeContext, replica: Replica, on_repaired: Callable[[str], None]
    ) -> None:
        super().__init__(node)
        self._replica = replica
        self._on_repaired = on_repaired
        self.found = 0
        """Number of corrupt copies found since this node started."""
        self.repaired = 0
        self.dropped = 0
        """Number of copies that operators have dropped."""
        self._waits_for: dict[str, str] = {}
        """The keys in the queue, each with what its repair waits for."""
        self.idle_until = math.inf
        self._next: deque[str] = deque()
        self._later: deque[tuple[float, str]] = deque()
        """Keys whose repair failed, each with the time of the next attempt."""
        self._in_progress: dict[int, _Repair] = {}
        self.handlers = {DropCorrupt: self._on_drop}

    def enqueue(self, key: str) -> None:
        """Queue the corrupt copy of `key` for repair, unless the queue is full."""
        if key not in self._waits_for and len(self._waits_for) < QUEUE_LIMIT:
            self.found += 1
            self._waits_for[key] = "its turn"
            self._next.append(key)
            self.idle_until = -math.inf

    @property
    def waiting(self) -> int:
        """Number of copies that are not repaired yet."""
        return len(self._waits_for)

    @property
    def keys(self) -> list[str]:
        """The keys of the copies that are not repaired yet."""
        return list(self._waits_for)

    @property
    def is_behind(self) -> bool:
        """Whether the repair queue is at least half full, in which case the scrub pauses."""
        return 2 * self.waiting >= QUEUE_LIMIT

    def on_reply(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        repair = self._in_progress.get(envelope.message.id)
        if repair is None:
            return []
        repair.on_reply(envelope)
        message = envelope.message
        owner = envelope.sender
        if isinstance(message, ErrorReply) and message.reason is ErrorReason.BOOTSTRAPPING:
            repair.incomplete.add(owner)
            return [repair.request(owner)]
        if repair.enough:
            self._finish(repair, now)
        return []

    def on_lost(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        repair = self._in_progress.get(envelope.message.id)
        if repair is not None and not repair.can_succeed(self._members.up):
            self._postpone(repair, now)
        return []

    def on_progress(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        if repair := self._in_progress.get(envelope.message.id):
            repair.moved_at = now
        return []

    def next_wake(self) -> float:
        if self._next and len(self._in_progress) < CONCURRENT:
            return -math.inf
        wakes = [repair.wake_at for repair in self._in_progress.values()]
        if self._later:
            wakes.append(self._later[0][0])
        return min(wakes, default=math.inf)

    def tick(self, now: float) -> Iterable[Envelope]:
        """Repeat overdue requests, and start as many repairs as allowed."""
        if not self._waits_for:
            self.idle_until = math.inf
            return []
        sent: list[Envelope] = []
        for repair in [r for r in self._in_progress.values() if r.wake_at <= now]:
            sent += self._ask(repair, now)
        while self._later and self._later[0][0] <= now:
            self._next.append(self._later.popleft()[1])
        for _ in range(min(len(self._next), CONCURRENT - len(self._in_progress))):
            sent += self._begin(self._next.popleft(), now)
        return sent

    def status(self) -> dict[str, Any]:
        return {
            "found": self.found,
            "healed": self.repaired,
            "waiting": self.waiting,
            "waits_for": dict(islice(self._waits_for.items(), SHOWN)),
        }

    def _on_drop(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        """Drop a corrupt copy that has no intact replica; refuse if it may have one."""
        request: DropCorrupt = envelope.message  # type: ignore[assignment]
        key = request.key
        me = self._view.me
        reason = self._waits_for.get(key)
        if self._replica.read(key) is not None:
            return envelope.refuse(ErrorReason.REQUEST, f"the copy on {me} is not corrupt")
        if self._staging.read_only and self._is_in_corrupt_block(key):
            detail = f"the database of {me} is damaged, and dropping keys can't fix it"
            return envelope.refuse(ErrorReason.REQUEST, f"{detail}: {DAMAGE_REMEDY}")
        if reason != NO_OTHER_COPY:
            detail = f"{me} may still repair its copy; it waits for {reason or 'its turn'}"
            return envelope.refuse(ErrorReason.REQUEST, detail)
        self._replica.drop(key)
        del self._waits_for[key]
        self._next = deque(other for other in self._next if other != key)
        self._later = deque(entry for entry in self._later if entry[1] != key)
        self.dropped += 1
        return [envelope.reply(DropCorruptReply(request.id))]

    def _is_in_corrupt_block(self, key: str) -> bool:
        try:
            self._staging.outline(copy_key(self._view.partition_of(key), key))
        except CorruptData:
            return True
        return False

    # One copy ------------------------------------------------------------------------------------

    def _begin(self, key: str, now: float) -> Iterable[Envelope]:
        if not self._replica.is_corrupt(key):  # the error was transient, or the copy was replaced
            del self._waits_for[key]
            self.found -= 1
            return []
        view = self._view
        partition = view.partition_of(key)
        is_record = key.startswith(RECORDS)
        owners = view.ring.partition_owners(partition, view.ring.n)
        needed = self._settings.sources(len(owners))
        if is_record:  # a lost Paxos vote needs all owners; see `paxos.abstentions`
            owners = view.replicas(partition)
            needed = len(owners)
        # Skip removed members. Writes that only they stored are accepted as lost.
        others = [owner for owner in owners if owner != view.me and owner in view.members]
        needed = min(len(others), needed)
        id = self._next_id()
        repair = self._in_progress[id] = _Repair(view.me, id, key, others, needed, now)
        self._waits_for[key] = "the other replicas to answer"
        if not others:
            self._finish(repair, now)
            return []
        return self._ask(repair, now)

    def _ask(self, repair: "_Repair", now: float) -> Iterable[Envelope]:
        overdue = now - repair.moved_at >= self._settings.timeout_s
        if overdue or not repair.can_succeed(self._members.up):
            self._postpone(repair, now)
            return []
        repair.wake_at = now + self._settings.resend_s
        return repair.ask_silent()

    def _finish(self, repair: "_Repair", now: float) -> None:
        """Replace the corrupt copy with the merged replies, or retry later if none had a copy."""
        del self._in_progress[repair.id]
        if not repair.can_replace:
            self._try_later(repair.key, NO_OTHER_COPY, now)
            return
        self._replica.replace_corrupt(repair.key, *repair.answer())
        self._on_repaired(repair.key)
        self.repaired += 1
        del self._waits_for[repair.key]

    def _postpone(self, repair: "_Repair", now: float) -> None:
        del self._in_progress[repair.id]
        up = self._members.up
        missing = [owner for owner in repair.awaited if owner not in up] or repair.awaited
        self._try_later(repair.key, f"{' and '.join(missing)} to answer", now)

    def _try_later(self, key: str, reason: str, now: float) -> None:
        self._waits_for[key] = reason
        self._later.append((now + self._settings.hint_retry_s, key))


class _Repair(ReplicaReads):
    """The reads of the other owners' copies of one key.

    Copies from bootstrapping owners are merged too, but don't count towards `needed`.
    """

    def __init__(
        self, me: str, id: int, key: str, others: Iterable[str], needed: int, now: float
    ) -> None:
        super().__init__(me, id, [key], others, needed)
        self.id = id
        self.key = key
        self.moved_at = self.wake_at = now
        self._behind: set[str] = set()

    def on_reply(self, envelope: Envelope) -> None:
        super().on_reply(envelope)
        if isinstance(envelope.message, FetchCopiesReply) and envelope.message.is_behind:
            self._behind.add(envelope.sender)

    @property
    def awaited(self) -> list[str]:
        """The owners that have neither sent a copy nor reported that theirs is corrupt."""
        return [owner for owner in self.silent if owner not in self.corrupt]

    @property
    def enough(self) -> bool:
        return self.can_succeed(up=())

    @property
    def can_replace(self) -> bool:
        """Whether an owner has sent a copy, or the owners vouch that there is none."""
        return (
            any(copy.context for copy in self.answer())
            or not self.incomplete.issuperset(self.answered)
            or len(self._behind) >= max(1, self.needed)
        )

    def can_succeed(self, up: Collection[str]) -> bool:
        """Return whether there will be enough replies once the owners in `up` have replied."""
        awaited = [owner for owner in self.awaited if owner in up]
        counted = {*self.answered, *awaited} - self.incomplete
        return len(awaited) == len(self.awaited) or len(counted) >= self.needed
