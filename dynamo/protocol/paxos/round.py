"""One round, from top to bottom. It yields each trip, and gets the votes of a majority.

A "no" and a read take the same path as a "yes": what they have seen may be an unfinished proposal,
and must be chosen and committed before anyone is told.
"""

from collections.abc import Generator, Sequence

from dynamo.protocol.messages import (
    Accept,
    Commit,
    ErrorReason,
    ErrorReply,
    KeyRequest,
    Prepare,
    Proposal,
    Put,
    Round,
    RoundReply,
    Trip,
    Verdict,
    Vote,
    Winner,
)
from dynamo.values import register, versions

WINNERS = 64
"""How many of the latest writes a proposal remembers, for callers that have missed their reply."""

Trips = Generator[Trip, Sequence[Vote], RoundReply | ErrorReply]


def look(key: str, wall: float) -> Trips:
    """A read without a round. Copies hold only chosen writes, and a majority has each write that
    was answered. So if a majority has equal copies, no later read can find an older one."""
    votes = yield Prepare(0, key, ballot=0)
    copy = votes[0].copy
    is_plain = not versions.is_ephemeral(copy) and register.without_expired(copy, wall) == copy
    if not is_plain or any(vote.copy != copy for vote in votes):
        return RoundReply(0, Verdict.AGAIN)
    return RoundReply(0, Verdict.YES, register.version_of(copy), copy)


def run(request: KeyRequest, round: Round, wall: float) -> Trips:
    """Values count as expired at `wall`."""
    promises = yield Prepare(0, request.key, round.ballot)
    base = max((vote.accepted for vote in promises), key=lambda proposal: proposal.ballot)
    copy = versions.reconcile([base.copy, *(vote.copy for vote in promises)])  # with plain writes
    if versions.is_ephemeral(copy):
        return ErrorReply(0, ErrorReason.REQUEST, register.NOT_EPHEMERAL)
    found = Proposal(round.ballot, register.without_expired(copy, wall), base.winners)
    reply, proposal = decide(request, round, found)
    yield Accept(0, request.key, proposal)
    yield Commit(0, request.key, proposal.copy)
    return reply


def decide(request: KeyRequest, round: Round, found: Proposal) -> tuple[RoundReply, Proposal]:
    """The reply, and what must be chosen before it is sent."""
    version = register.version_of(found.copy)
    if not isinstance(request, Put):
        return RoundReply(0, Verdict.YES, version, found.copy), found
    for winner in found.winners:
        if winner.call == round.call:  # an earlier try of the same call
            return RoundReply(0, Verdict.YES, winner.version), found
    may_be_forgotten = (
        len(found.winners) == WINNERS and found.winners[0].ballot > round.first_ballot
    )
    is_unchanged = version == round.version != register.ABSENT  # no other version ever returns
    if may_be_forgotten and not is_unchanged:
        return RoundReply(0, Verdict.UNKNOWN), found
    if version != round.version:
        return RoundReply(0, Verdict.NO, version, versions.without_values(found.copy)), found
    copy = register.written(found.copy, request.items[0].value, round.clock, request.expires_at)
    winner = Winner(round.ballot, round.call, register.version_of(copy))
    proposal = Proposal(round.ballot, copy, (*found.winners, winner)[-WINNERS:])
    return RoundReply(0, Verdict.YES, winner.version), proposal
