"""The second half of an exchange: copy the keys that differ between two nodes.

This node fetches and merges what it lacks, and pushes what the peer lacks, including what was
missing in a copy that it has fetched. Keys travel in batches: a request, a commit and a reply cost
little more for a hundred small copies than for one. The copies in flight are limited to a few MiB,
and to as many as a node handles in a few milliseconds, because other requests wait that long.

A corrupt copy, here or at the peer, does not keep the others of its batch from being repaired.
Nor does a full disk: a peer that has refused values is still sent tombstones and expired values.
"""

from collections import deque
from collections.abc import Callable, Sequence
from typing import NamedTuple

from dynamo.disk import record
from dynamo.protocol.admission.controller import Controller
from dynamo.protocol.messages import (
    Envelope,
    FetchCopies,
    FetchCopiesReply,
    Message,
    StoreCopies,
    StoreCopiesReply,
)
from dynamo.protocol.repair.copier import Copier
from dynamo.protocol.replica.bootstrap import Bootstrap
from dynamo.protocol.replica.replica import Replica
from dynamo.protocol.replica.trees import Trees
from dynamo.protocol.requests.pending import is_corrupt
from dynamo.protocol.settings import Settings
from dynamo.values.hashtree import KeyDifferences
from dynamo.values.versions import Siblings, as_of, reconcile, values_bytes

BATCH_KEYS = 128
"""The maximum number of keys in a batch. That many small copies cost each node 1 to 2 ms."""
WINDOW_BYTES = 4 << 20
"""Approximate limit for the copies in flight."""
INITIAL_COPY_BYTES = 64 << 10
"""Assumed size of a copy before the first one is known."""


class LocalSide(NamedTuple):
    """The parts of this node that an exchange works with."""

    me: str
    replica: Replica
    trees: Trees
    bootstrap: Bootstrap
    copier: Copier
    settings: Settings
    next_id: Callable[[], int]
    request_scrub: Callable[[int], None]
    """Called with a partition in which an index entry was wrong."""
    admission: Controller
    wall: Callable[[], float]
    is_full: bool


class _Batch(NamedTuple):
    """Keys of one partition that are repaired together."""

    keys: tuple[str, ...]
    fetch: bool
    """True to fetch the peer's copies, False to push this node's."""


class Repairs:
    """Fetches and pushes the copies that differ from `peer`'s, one partition at a time."""

    def __init__(self, local: LocalSide, peer: str, *, push_only: bool) -> None:
        self.repaired = 0
        """Number of stale or missing copies that were repaired, on both nodes."""
        self.complete = True
        """False if a copy of this partition could not be fetched or, with `push_only`, pushed."""
        self._local = local
        self._peer = peer
        self._partition = 0
        self._waiting: deque[_Batch] = deque()
        self._in_flight: dict[int, tuple[_Batch, Envelope]] = {}
        """Unanswered requests by id, each with its batch."""
        self._push_only = push_only
        self._may_push = True
        self.is_refused = False
        """Whether the peer has refused a push, after which it is only sent deletes."""
        self._stale: set[str] = set()
        """The keys queued for a push of which the peer has an older copy, rather than none."""
        self._copy_bytes = INITIAL_COPY_BYTES
        """Moving average of the size of a copy."""

    def begin(self, partition: int) -> None:
        """Start on a new partition. All requests for the previous one must have been answered."""
        self._partition = partition
        self._stale = set()
        self.complete = True

    def continue_from(self, interrupted: "Repairs") -> None:
        """Take over the partition and queue of `interrupted`, which must have nothing in flight."""
        self._partition = interrupted._partition
        self.complete = interrupted.complete
        self._waiting = interrupted._waiting
        self._stale = interrupted._stale
        self._copy_bytes = interrupted._copy_bytes

    def add(self, differing: KeyDifferences) -> bool:
        """Queue the differing keys that can be repaired, and return whether there were any."""
        queued = len(self._waiting)
        if differing.missing_here and not self._push_only:
            if self._local.is_full:  # these copies would replace nothing, so they free no space
                self.complete = False
            else:
                self._add_last(differing.missing_here, fetch=True)
        self._add_last(differing.different, fetch=not self._push_only)
        self._add_last(differing.missing_there, fetch=False)
        return len(self._waiting) > queued

    def _add_last(self, keys: Sequence[str], *, fetch: bool) -> None:
        for start in range(0, len(keys), BATCH_KEYS):
            self._waiting.append(_Batch(tuple(keys[start : start + BATCH_KEYS]), fetch))

    def stop_pushing(self) -> None:
        """Stop pushing copies, and leave it to the peer to fetch what it lacks."""
        self._may_push = False

    @property
    def is_done(self) -> bool:
        """True if no batch is waiting or in flight."""
        return not (self._waiting or self._in_flight)

    @property
    def wants_more(self) -> bool:
        """Whether fewer keys are queued than may be in flight at once."""
        return sum(len(batch.keys) for batch in self._waiting) < self._window

    @property
    def unanswered(self) -> list[Envelope]:
        return [request for _, request in self._in_flight.values()]

    def expects(self, id: int) -> bool:
        return id in self._in_flight

    def send(self) -> list[Envelope]:
        """Return requests for as many queued keys as the in-flight limit allows."""
        sent: list[Envelope] = []
        while self._waiting and (free := self._free_slots) > 0:
            keys, fetch = self._waiting.popleft()
            self._add_first(keys[free:], fetch)
            if fetch:
                request = FetchCopies(self._local.next_id(), keys[:free], even_if_incomplete=True)
                sent += self._ask(_Batch(keys[:free], fetch=True), request)
            elif self._may_push:
                sent += self._push(keys[:free])
        return sent

    def on_reply(self, message: Message) -> None:
        batch, _ = self._in_flight.pop(message.id)
        if isinstance(message, StoreCopiesReply):
            self.repaired += len(batch.keys)
        elif isinstance(message, FetchCopiesReply) and message.siblings:
            self._merge_fetched(batch, message.siblings)
        elif batch.fetch:
            self.complete = False
            if is_corrupt(message):  # only the peer's first copy is corrupt
                self._add_first(batch.keys[1:], fetch=True)
        else:  # a full or corrupt peer has stored all copies that it can, so there is no retry
            self.is_refused |= not is_corrupt(message)
            self.complete &= not self._push_only

    @property
    def _window(self) -> int:
        """How many copies may be in flight."""
        return max(1, min(self._local.settings.exchange_window, WINDOW_BYTES // self._copy_bytes))

    @property
    def _free_slots(self) -> int:
        """How many more copies may be in flight."""
        return self._window - sum(len(batch.keys) for batch, _ in self._in_flight.values())

    def _add_first(self, keys: tuple[str, ...], fetch: bool) -> None:
        if keys:
            self._waiting.appendleft(_Batch(keys, fetch))

    def _ask(self, batch: _Batch, request: Message) -> list[Envelope]:
        envelope = Envelope(self._local.me, self._peer, request)
        self._in_flight[request.id] = batch, envelope
        return [envelope]

    def _push(self, keys: tuple[str, ...]) -> list[Envelope]:
        """Push the copies of `keys`, up to about `WINDOW_BYTES`, and requeue the remaining keys."""
        copies: list[tuple[str, bytes]] = []
        size_bytes = 0
        for place, key in enumerate(keys):
            if size_bytes >= WINDOW_BYTES:
                self._add_first(keys[place:], fetch=False)
                break
            is_wanted = not self.is_refused or self._suits_full_peer(key)
            self._stale.discard(key)
            if not is_wanted:
                self.complete &= not self._push_only
                continue
            own = self._read_local(key)
            if own is None or not own.context:  # corrupt, or an index entry without a copy
                continue
            self._learn_size(own)
            copies.append((key, record.of_siblings(own)))
            size_bytes += len(copies[-1][1])
        if not copies:
            return []
        batch = _Batch(tuple([key for key, _ in copies]), fetch=False)
        return self._ask(batch, StoreCopies(self._local.next_id(), tuple(copies)))

    def _suits_full_peer(self, key: str) -> bool:
        """Return whether a copy is a tombstone, or may delete a value that the peer stores."""
        outline = self._local.replica.read_outline(key)
        if outline is None:
            return False
        deletes = any(v.value is None for v in as_of(outline, self._local.wall()).versions)
        return not outline.values or (deletes and key in self._stale)

    def _merge_fetched(self, batch: _Batch, copies: tuple[Siblings, ...]) -> None:
        """Merge the peer's copies, and queue a push for each key where the peer was behind."""
        self._add_first(batch.keys[len(copies) :], fetch=True)
        fetched = zip(batch.keys, copies)
        stale = [key for key, theirs in fetched if self._merge_from_peer(key, theirs)]
        self._stale.update(stale)
        self._add_first(tuple(stale), fetch=False)

    def _merge_from_peer(self, key: str, theirs: Siblings) -> bool:
        """Merge the peer's copy, and return whether it lacks something that the local copy has."""
        own = self._read_local(key)
        if own is None:
            self.complete = False
            return False
        self._learn_size(theirs)
        merged = reconcile([own, theirs]) if own.context else theirs
        if not self._local.replica.has_space_for(key, theirs):
            self.complete = False
        elif merged != own:
            self._local.replica.merge(key, theirs, durable=True)
            self.repaired += 1
        return merged != theirs

    def _read_local(self, key: str) -> Siblings | None:
        """Return the local copy, or None if it is corrupt. Also fix its index entry if wrong."""
        own = self._local.replica.read(key)
        if own is not None and self._local.trees.fix_entry(self._partition, key, own):
            self._local.request_scrub(self._partition)
        return own

    def _learn_size(self, siblings: Siblings) -> None:
        self._copy_bytes = (7 * self._copy_bytes + 512 + values_bytes(siblings)) // 8
