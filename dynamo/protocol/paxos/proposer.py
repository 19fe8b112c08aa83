"""The Paxos proposer, which sends each request of a round to all owners and counts the votes.

Each round trip (*trip*) needs a majority of the owners. During a membership change it needs a
majority in both rings. Fallback nodes never vote. Concurrent rounds for one key would outbid
each other, so a node runs them one at a time.
"""

import math
from bisect import insort
from collections.abc import Iterable, Sequence
from itertools import chain

import msgspec

from dynamo.protocol.component import NodeContext, Requester
from dynamo.protocol.messages import (
    Envelope,
    ErrorReason,
    ErrorReply,
    KeyRequest,
    Outbid,
    Prepare,
    Put,
    Round,
    RoundReply,
    Trip,
    Verdict,
    Vote,
    is_first_try,
)
from dynamo.protocol.paxos import round as rounds
from dynamo.protocol.paxos.acceptor import Acceptor
from dynamo.protocol.paxos.caller import BALLOTS_PER_S
from dynamo.protocol.requests.pending import RequestContext

WAITING_LIMIT = 1000
"""The most rounds, running or queued, on one node. `Settings.pending_bytes` limits their size."""
OVERTAKING_S = 1
"""How far a round's ballot may lag behind the highest queued ballot and still join the queue.

The lowest ballot runs first. Without this limit, a caller with a fast clock would wait for as
long as other callers keep arriving.
"""


class _Pending:
    """A queued or running Paxos round, and the votes received for its current request."""

    def __init__(self, ctx: RequestContext, request: KeyRequest, round: Round) -> None:
        self.ctx = ctx
        self.request = request
        self.round = round
        self.size_bytes = len(request.items[0].value or b"") if isinstance(request, Put) else 0
        self.trips: rounds.Trips
        self.trip: Trip
        self.rings: Sequence[Sequence[str]] = ()
        """The owners in each ring."""
        self.ring_version = ctx.view.table.ring_version
        self.votes: dict[str, Vote] = {}
        self.refusals: dict[str, str] = {}
        self.full: set[str] = set()
        """The owners that can't take part because their disks are full or read-only."""
        self.has_proposed = False
        self.wake_at = math.inf
        self.has_ended = False

    @property
    def silent(self) -> list[str]:
        owners = dict.fromkeys(owner for ring in self.rings for owner in ring)
        return [owner for owner in owners if owner not in self.votes]

    def missing(self, ring: Sequence[str]) -> int:
        return len(ring) // 2 + 1 - len(self.votes.keys() & ring)

    def lacks_disks(self, ring: Sequence[str]) -> bool:
        """Return whether so many disks in `ring` are unwritable that no majority is possible."""
        return 2 * len(self.full.intersection(ring)) >= len(ring)

    def add(self, voter: str, reply: object) -> None:
        """Record a vote or a refusal.

        In a read with ballot 0, a differing copy on a full disk is treated as a refusal. No round
        could update that copy, and the other owners may still form a majority that agrees.
        """
        self.full.discard(voter)
        if isinstance(reply, ErrorReply):
            self.refusals[voter] = reply.detail
            if reply.is_disk_full:
                self.full.add(voter)
        elif isinstance(reply, Vote):
            if reply.read_only and reply.copy != self.votes.get(self.ctx.me, reply).copy:
                self.refusals[voter] = reply.read_only
                self.full.add(voter)
            else:
                self.votes[voter] = reply


class Proposer(Requester):
    """The rounds that one node coordinates."""

    def __init__(self, node: NodeContext, acceptor: Acceptor) -> None:
        super().__init__(node)
        self._acceptor = acceptor
        self._running: dict[int, _Pending] = {}
        """The running rounds, by the id of their current request to the acceptors."""
        self._waiting: dict[str, list[_Pending]] = {}
        """The queued rounds of each key that has a running round, lowest ballot first."""
        self.ended: list[_Pending] = []
        """The rounds that have ended in the last step. Their replies wait for its commit."""
        self._held = self._held_bytes = 0
        self.idle_until = math.inf

    def refusal(self, request: KeyRequest, round: Round) -> ErrorReply | None:
        """Return an error if this node can't be the round's proposer, otherwise None.

        A proposer must own the key in the ring that reads use, and must be able to vote.
        """
        view = self._view
        is_full = False
        if view.me not in view.ring.preference_list(request.key, view.ring.n):
            detail = f"{view.me} is not an owner of the key"
        elif round.ballot and self._acceptor.read_only:
            detail = self._acceptor.read_only
            is_full = True
        elif not (detail := self._acceptor.obstacle(request.key)):
            return None
        reason = ErrorReason.BOOTSTRAPPING
        is_unwritten = is_first_try(request)
        return ErrorReply(0, reason, detail, is_unwritten=is_unwritten, is_disk_full=is_full)

    def begin(self, ctx: RequestContext, round: Round, now: float) -> list[Envelope]:
        if self._held >= WAITING_LIMIT or self._held_bytes >= self._settings.pending_bytes:
            detail = f"{self._held:,} compare-and-sets wait on {ctx.me}; use fewer callers"
            return [ctx.request.decline(ErrorReason.OVERLOADED, detail)]
        pending = _Pending(ctx, ctx.request.message, round)  # type: ignore[arg-type]
        self._held += 1
        self._held_bytes += pending.size_bytes
        if not round.ballot:
            return self._start(pending, now)
        if (waiting := self._waiting.get(pending.request.key)) is not None:
            highest = waiting[-1].round.ballot if waiting else 0
            if round.ballot < highest - OVERTAKING_S * BALLOTS_PER_S:
                return self._end(pending, RoundReply(0, Verdict.AGAIN, promised=highest))
            insort(waiting, pending, key=lambda queued: queued.round.ballot)
            return []
        self._waiting[pending.request.key] = [pending]
        return self._start_next(pending.request.key, now)

    def give_back(self) -> list[Envelope]:
        """Return replies that make callers retry at another owner, as the commit is overdue.

        The rounds may continue here, which is as harmless as any other delayed request.
        """
        held = chain(self.ended, self._running.values(), *self._waiting.values())
        again = RoundReply(0, Verdict.AGAIN)
        return [pending.ctx.answer(again) for pending in held if pending.ctx.request.may_return]

    # Trips ---------------------------------------------------------------------------------------

    def _start(self, pending: _Pending, now: float) -> list[Envelope]:
        key = pending.request.key
        round = pending.round
        # The round may have been queued, so check its deadline and this node's role again.
        if now >= pending.ctx.deadline or self.refusal(pending.request, round):
            return self._end(pending, RoundReply(0, Verdict.AGAIN))
        # Use both the node's and the client's clock, so that one fast clock can't expire values.
        wall = min(self._wall(), round.clock + self._settings.clock_slack_s)
        pending.ring_version = self._view.table.ring_version
        pending.rings = self._rings(key)
        pending.trips = (
            rounds.run(pending.request, round, wall) if round.ballot else rounds.look(key, wall)
        )
        return self._send(pending, next(pending.trips), now)

    def _rings(self, key: str) -> Sequence[Sequence[str]]:
        return self._view.write_preference_lists(key)

    def _send(self, pending: _Pending, trip: Trip, now: float) -> list[Envelope]:
        """Cast this node's vote on `trip`, then send it to the other owners.

        Recovery from a lost disk relies on this order; see `dynamo.protocol.paxos.abstentions`.
        """
        pending.trip = trip = msgspec.structs.replace(trip, id=self._next_id())
        pending.votes = {}
        pending.refusals = {}
        pending.full = set()
        pending.has_proposed = not isinstance(trip, Prepare)
        own = self._acceptor.vote(trip)
        if isinstance(own, ErrorReply):
            pending.refusals[self._view.me] = own.detail
            return self._fail(pending, pending.rings[0], now)
        self._running[trip.id] = pending
        asked = self._ask_silent(pending, now) if isinstance(own, Vote) else []
        return asked + self._count(pending, self._view.me, own, now)

    def _ask_silent(self, pending: _Pending, now: float) -> list[Envelope]:
        pending.wake_at = pending.ctx.next_wake(now)
        self.idle_until = min(self.idle_until, pending.wake_at)
        others = (owner for owner in pending.silent if owner != self._view.me)
        return [pending.ctx.ask(owner, pending.trip) for owner in others]

    def _count(self, pending: _Pending, voter: str, reply: object, now: float) -> list[Envelope]:
        """Count a voter's reply, and advance the round once every ring has a majority."""
        if voter in pending.votes:
            return []
        if isinstance(reply, Outbid):
            waiting = self._waiting.get(pending.request.key, ())
            highest = max([reply.promised, *(queued.round.ballot for queued in waiting)])
            return self._end(pending, RoundReply(0, Verdict.AGAIN, promised=highest))
        pending.add(voter, reply)
        for ring in pending.rings:
            if pending.lacks_disks(ring):
                return self._fail(pending, ring, now)
        if any(pending.missing(ring) > 0 for ring in pending.rings):
            return []
        del self._running[pending.trip.id]
        try:
            trip = pending.trips.send(list(pending.votes.values()))
        except StopIteration as ended:
            return self._end(pending, ended.value)
        return self._send(pending, trip, now)

    def _fail(self, pending: _Pending, ring: Sequence[str], now: float) -> list[Envelope]:
        answered = tuple(owner for owner in ring if owner in pending.votes)
        silent = [owner for owner in ring if owner not in pending.votes]
        needed = len(ring) // 2 + 1
        failed = pending.ctx.quorum_failed(needed, answered, silent, now, pending.refusals).message
        failed = msgspec.structs.replace(failed, is_disk_full=pending.lacks_disks(ring))
        return self._end(pending, failed)  # type: ignore[arg-type]

    def _end(self, pending: _Pending, reply: RoundReply | ErrorReply) -> list[Envelope]:
        # Only a first try is certainly unwritten. A duplicate of a resent request may have made
        # a proposal elsewhere.
        if is_first_try(pending.request) and not pending.has_proposed:
            reply = msgspec.structs.replace(reply, is_unwritten=True)
        if pending.rings:
            self._running.pop(pending.trip.id, None)
        pending.has_ended = True
        self.ended.append(pending)
        self._held -= 1
        self._held_bytes -= pending.size_bytes
        return [pending.ctx.answer(reply)]

    def _start_next(self, key: str, now: float) -> list[Envelope]:
        """Start the waiting rounds of `key`, until one of them has to wait for votes."""
        sent: list[Envelope] = []
        while waiting := self._waiting[key]:
            pending = waiting.pop(0)
            sent += self._start(pending, now)
            if not pending.has_ended:
                return sent
        del self._waiting[key]
        return sent

    def _with_next_round(
        self, pending: _Pending, sent: list[Envelope], now: float
    ) -> list[Envelope]:
        """Return `sent`, plus the envelopes that start the key's next round if `pending` ended."""
        if pending.has_ended and pending.round.ballot:
            return sent + self._start_next(pending.request.key, now)
        return sent

    # Events --------------------------------------------------------------------------------------

    def on_reply(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        pending = self._running.get(envelope.message.id)
        if pending is None:
            return []
        if self._is_outdated(pending):
            return self._with_next_round(
                pending, self._end(pending, RoundReply(0, Verdict.AGAIN)), now
            )
        sent = self._count(pending, envelope.sender, envelope.message, now)
        return self._with_next_round(pending, sent, now)

    def _is_outdated(self, pending: _Pending) -> bool:
        """Return whether the ring state has changed since the round began.

        The round must then end, because new owners may have copied the Paxos records before its
        votes were stored.
        """
        return pending.ring_version != self._view.table.ring_version

    def on_progress(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        pending = self._running.get(envelope.message.id)
        return [pending.ctx.prolong(now)] if pending else []

    def next_wake(self) -> float:
        return self.idle_until

    def tick(self, now: float) -> Iterable[Envelope]:
        """Resend unanswered requests, and fail the rounds that can't reach a majority."""
        sent: list[Envelope] = []
        for pending in [p for p in self._running.values() if p.wake_at <= now]:
            sent += self._with_next_round(pending, self._on_wake(pending, now), now)
        self.idle_until = min((p.wake_at for p in self._running.values()), default=math.inf)
        return sent

    def _on_wake(self, pending: _Pending, now: float) -> list[Envelope]:
        for ring in pending.rings:
            missing = pending.missing(ring)
            silent = set(pending.silent).intersection(ring)
            is_late = missing > 0 and now >= pending.ctx.deadline
            if is_late or pending.ctx.cannot_reach(missing, silent, now):
                return self._fail(pending, ring, now)
        return self._ask_silent(pending, now)
