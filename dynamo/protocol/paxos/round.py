"""One Paxos round, as a generator that yields each request and receives a majority's votes.

A read or a failed comparison goes through the same steps as a successful write. The value that
it saw may be an unfinished proposal, which must be chosen and committed before it is reported.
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
    """Try to read `key` in one round trip, without a ballot.

    Copies contain only chosen writes, and every acknowledged write is on a majority. So if a
    majority has equal copies, no later read can find an older value. Otherwise the verdict is
    `AGAIN`, and the caller runs a full round.
    """
    votes = yield Prepare(0, key, ballot=0)
    copy = votes[0].copy
    is_plain = not versions.is_ephemeral(copy) and register.without_expired(copy, wall) == copy
    if not is_plain or any(vote.copy != copy for vote in votes):
        return RoundReply(0, Verdict.AGAIN)
    return RoundReply(0, Verdict.YES, register.version_of(copy), copy)


def run(request: KeyRequest, round: Round, wall: float) -> Trips:
    """Run Prepare, Accept and Commit for `request`. `wall` is the time for checking expiry."""
    promises = yield Prepare(0, request.key, round.ballot)
    base = max((vote.accepted for vote in promises), key=lambda proposal: proposal.ballot)
    # Merge the acceptors' copies too, because ordinary puts may have changed the key.
    copy = versions.reconcile([base.copy, *(vote.copy for vote in promises)])
    if versions.is_ephemeral(copy):
        return ErrorReply(0, ErrorReason.REQUEST, register.NOT_EPHEMERAL)
    current = Proposal(round.ballot, register.without_expired(copy, wall), base.winners)
    reply, proposal = decide(request, round, current)
    yield Accept(0, request.key, proposal)
    yield Commit(0, request.key, proposal.copy)
    return reply


def decide(request: KeyRequest, round: Round, current: Proposal) -> tuple[RoundReply, Proposal]:
    """Return the reply to `request`, and the proposal that must be chosen before it is sent."""
    version = register.version_of(current.copy)
    if not isinstance(request, Put):
        return RoundReply(0, Verdict.YES, version, current.copy), current
    for winner in current.winners:
        if winner.call == round.call:  # an earlier try of the same call
            return RoundReply(0, Verdict.YES, winner.version), current
    may_be_forgotten = (
        len(current.winners) == WINNERS and current.winners[0].ballot > round.first_ballot
    )
    # A replaced version never recurs, except for ABSENT. So if the key still has the expected
    # version, no earlier try of this call can have succeeded.
    is_unchanged = version == round.version != register.ABSENT
    if may_be_forgotten and not is_unchanged:
        return RoundReply(0, Verdict.UNKNOWN), current
    if version != round.version:
        return RoundReply(0, Verdict.NO, version, versions.without_values(current.copy)), current
    copy = register.written(current.copy, request.items[0].value, round.clock, request.expires_at)
    winner = Winner(round.ballot, round.call, register.version_of(copy))
    proposal = Proposal(round.ballot, copy, (*current.winners, winner)[-WINNERS:])
    return RoundReply(0, Verdict.YES, winner.version), proposal
