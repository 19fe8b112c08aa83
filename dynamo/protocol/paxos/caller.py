"""The client's side of compare-and-set, which picks a ballot for each try.

Each try is one request and one Paxos round. If the coordinator picked the ballot, a delayed
request could still take effect after its retry was answered. With the client's rising ballots,
each try blocks the earlier ones, so its answer also decides their outcome.

A retry looks for its call among the key's last 64 successful calls. If all of those calls are
newer than the first try, that try may have succeeded and been forgotten, so the outcome is unknown.
With a slow clock, even a fresh try would look that old. So a node sets `is_unwritten` in its reply
if a try has failed before its value was proposed. The flag is never set for a request that was
sent twice, because another node may have proposed the value.
"""

from collections.abc import Callable

import msgspec

from dynamo.protocol.messages import ErrorReply, KeyRequest, Put, Round, RoundReply, Verdict

BALLOTS_PER_S = 1_000_000
"""A ballot is a time in microseconds, so that callers agree on the next one without asking."""


class Doubts:
    """The writes of one client whose outcome is unknown, each with the ballot of its last try."""

    def __init__(self) -> None:
        self._ballots: dict[str, dict[int, int]] = {}
        """The ballot of each undecided call, by key and then by call id."""

    def ballot(self, key: str) -> int:
        """Return the highest ballot among the undecided writes of `key`, or 0 if there are none."""
        return max(self._ballots.get(key, {}).values(), default=0)

    def add(self, key: str, call: int, ballot: int) -> None:
        self._ballots.setdefault(key, {})[call] = ballot

    def remove(self, key: str, call: int) -> None:
        calls = self._ballots.get(key, {})
        calls.pop(call, None)
        if not calls:
            self._ballots.pop(key, None)

    def settle(self, key: str, ballot: int) -> None:
        """Forget the undecided writes up to `ballot`, because its round has reached a verdict."""
        for call, tried in list(self._ballots.get(key, {}).items()):
            if tried <= ballot:
                self.remove(key, call)


class Call:
    """The client's state for one compare-and-set or consistent read, across all its tries.

    `id` is a random number, and `version` is the version that a put expects. `wall` is the
    client's clock in seconds since 1970, and `monotonic` is a clock that never jumps. With
    `settle`, a read always runs a full round, which decides other clients' unfinished writes.
    """

    def __init__(
        self,
        request: KeyRequest,
        version: str,
        id: int,
        doubts: Doubts,
        wall: Callable[[], float],
        monotonic: Callable[[], float],
        settle: bool = False,
    ) -> None:
        self._request = request
        self._version = version
        self._id = id
        self._doubts = doubts
        self._wall = wall
        self._monotonic = monotonic
        self._first_ballot = 0
        self._ballot = 0
        self._outbid: tuple[int, float] | None = None
        """The highest known ballot of other callers, and when this call was first outbid."""
        self.needs_round = bool(settle or isinstance(request, Put) or doubts.ballot(request.key))
        """Whether the call needs a full Paxos round rather than a quick read with ballot 0.

        A quick read would miss this client's writes that are accepted but not yet committed.
        """
        self._looks = not self.needs_round

    @property
    def may_have_written(self) -> bool:
        return bool(self._first_ballot)

    def next_request(self, id: int) -> KeyRequest:
        """Return the request for the next try. To resend it, pass it through `repeated` first."""
        request = self._request
        clock = self._wall()
        if self._looks:
            return msgspec.structs.replace(request, id=id, round=Round(0, 0, self._id, clock))
        known = max(self._ballot, self._doubts.ballot(request.key), self._ballot_of_others())
        self._ballot = max(round(clock * BALLOTS_PER_S), known + 1)
        if isinstance(request, Put):
            self._first_ballot = self._first_ballot or self._ballot
            self._doubts.add(request.key, self._id, self._ballot)
            request = msgspec.structs.replace(request, first_try=True)
        next_round = Round(self._ballot, self._first_ballot, self._id, clock, self._version)
        return msgspec.structs.replace(request, id=id, round=next_round)

    def _ballot_of_others(self) -> int:
        """Estimate the ballot that competing callers have reached, or return 0 if never outbid.

        Their clocks may be ahead of ours, and keep running. Adding the time since the first loss
        gives this call a larger lead after each loss, so a caller with a slow clock can't starve.
        """
        if self._outbid is None:
            return 0
        ballot, at = self._outbid
        return ballot + int((self._monotonic() - at) * BALLOTS_PER_S)

    def withdraw(self) -> None:
        """Record that the latest try proposed nothing.

        If no earlier try did either, the call can't have written. Its outcome is then not in
        doubt, however many other writes follow.
        """
        if self._first_ballot == self._ballot:
            self._first_ballot = 0
            self._doubts.remove(self._request.key, self._id)

    def is_ended_by(self, reply: RoundReply | ErrorReply) -> bool:
        """Process the reply to the latest try, and return whether the call is finished."""
        if reply.is_unwritten:
            self.withdraw()
        if isinstance(reply, ErrorReply):
            # Go back to a quick read, which may succeed at another owner, even on full disks.
            self._looks = not self.needs_round
            return False
        if reply.verdict is not Verdict.AGAIN:
            if not self._looks:
                self._doubts.settle(self._request.key, self._ballot)
            return True
        self._looks = False
        if reply.promised:
            ballot, at = self._outbid or (0, self._monotonic())
            self._outbid = max(ballot, reply.promised), at
        return False
