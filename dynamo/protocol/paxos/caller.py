"""The client's part: it picks the ballot of each try, and one request is one round.

If the coordinator picked it, a delayed request could run after its repetition was answered. Here
each try shuts out the earlier ones, so an answer also settles what they have left open.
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
        """Key -> id of a call -> ballot."""

    def ballot(self, key: str) -> int:
        """The highest one; 0 if nothing is in doubt."""
        return max(self._ballots.get(key, {}).values(), default=0)

    def add(self, key: str, call: int, ballot: int) -> None:
        self._ballots.setdefault(key, {})[call] = ballot

    def remove(self, key: str, call: int) -> None:
        calls = self._ballots.get(key, {})
        calls.pop(call, None)
        if not calls:
            self._ballots.pop(key, None)

    def settle(self, key: str, ballot: int) -> None:
        """A round with `ballot` has ended with a verdict."""
        for call, tried in list(self._ballots.get(key, {}).items()):
            if tried <= ballot:
                self.remove(key, call)


class Call:
    """One compare-and-set, or one read. `id` is a random number, `version` what a put expects.

    `wall` is the client's clock in seconds since 1970, and `monotonic` one that never jumps. A read
    that is to `settle` what other clients have left open is always a round.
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
        """The highest ballot of others that is known, and when this call was first outbid."""
        self.needs_round = bool(settle or isinstance(request, Put) or doubts.ballot(request.key))
        """A look would miss a write of this client that is accepted and not committed."""
        self._looks = not self.needs_round

    @property
    def may_have_written(self) -> bool:
        return bool(self._first_ballot)

    def next_request(self, id: int) -> KeyRequest:
        """The next try. Whoever sends it a second time must mark it as `repeated`."""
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
        one = Round(self._ballot, self._first_ballot, self._id, clock, self._version)
        return msgspec.structs.replace(request, id=id, round=one)

    def _ballot_of_others(self) -> int:
        """Their clocks may be ahead of ours, and have gone on since we were outbid. Counting from
        the first time gives a call more lead with each loss, so a slow clock does not starve."""
        if self._outbid is None:
            return 0
        ballot, at = self._outbid
        return ballot + int((self._monotonic() - at) * BALLOTS_PER_S)

    def withdraw(self) -> None:
        """The latest try has proposed nothing. If no earlier one has, there is nothing to settle,
        and no win that the key's later writers could push out of memory."""
        if self._first_ballot == self._ballot:
            self._first_ballot = 0
            self._doubts.remove(self._request.key, self._id)

    def is_ended_by(self, reply: RoundReply | ErrorReply) -> bool:
        """Take the reply to the latest request. False if the call needs another."""
        if reply.is_unwritten:
            self.withdraw()
        if isinstance(reply, ErrorReply):
            self._looks = not self.needs_round  # that may work at another owner, on full disks too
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
