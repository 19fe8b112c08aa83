"""Retries the Paxos rounds of a compare-and-set or `get_current` until one is decided.

The retry loop runs in the calling thread. `dynamo.protocol.paxos.caller` builds the requests.
"""

import secrets
import time
from collections.abc import Callable
from concurrent.futures import Future
from threading import Lock
from typing import cast

from dynamo.errors import Conflict, DynamoError, OutcomeUnknown, RequestError
from dynamo.net.client.round_errors import NAME, Setbacks
from dynamo.protocol.messages import ErrorReply, KeyRequest, Message, RoundReply, Verdict
from dynamo.protocol.paxos.caller import Call, Doubts
from dynamo.protocol.paxos.round import WINNERS

FIRST_PAUSE_S = 0.001
MAX_PAUSE_S = 0.25
"""The cap on the random pause between tries, whose range starts at `FIRST_PAUSE_S` and doubles."""

Begin = Callable[[KeyRequest, float], Future[Message]]
"""A function that sends a request with a timeout. An `ErrorReply` is returned, not raised."""

_random = secrets.SystemRandom()


class Rounds:
    """Runs one client's `compare_and_set` and `get_current` calls. It is thread-safe."""

    def __init__(self, next_id: Callable[[], int]) -> None:
        self._next_id = next_id
        self._doubts = Doubts()
        self._lock = Lock()

    def call(
        self,
        request: KeyRequest,
        version: str,
        begin: Begin,
        timeout_s: float,
        settle: bool = False,
    ) -> RoundReply:
        """Return the reply of the round that succeeds, or raise like `Store.compare_and_set`."""
        call = Call(
            request, version, secrets.randbits(63), self._doubts, time.time, time.monotonic, settle
        )
        reply = self._verdict(call, request, begin, timeout_s)
        if reply.verdict is Verdict.NO:
            values = sum(sibling.value is not None for sibling in reply.copy.versions)
            raise Conflict(request.key, reply.copy.context, values)
        if reply.verdict is Verdict.UNKNOWN:
            why = f"a reply was lost, and {WINNERS} others have written the key since"
            raise OutcomeUnknown(NAME, request.key, reason=why)
        return reply

    def _verdict(
        self, call: Call, request: KeyRequest, begin: Begin, timeout_s: float
    ) -> RoundReply:
        deadline = time.monotonic() + timeout_s
        pause_s = FIRST_PAUSE_S
        setbacks = Setbacks(request)
        while True:
            outcome = self._try(call, begin, max(deadline - time.monotonic(), 0.001))
            if isinstance(outcome, RoundReply) and outcome.verdict is not Verdict.AGAIN:
                return outcome
            setbacks.add(outcome)
            if is_refused := isinstance(setbacks.latest, RequestError):
                with self._lock:
                    call.withdraw()
            lacks_disks = setbacks.full and call.needs_round and not call.may_have_written
            if is_refused or lacks_disks or time.monotonic() + pause_s >= deadline:
                setbacks.raise_error(call.may_have_written)
            time.sleep(_random.uniform(0.0, pause_s))
            pause_s = min(2 * pause_s, MAX_PAUSE_S)

    def _try(
        self, call: Call, begin: Begin, left_s: float
    ) -> RoundReply | ErrorReply | DynamoError:
        with self._lock:
            request = call.next_request(self._next_id())
        try:
            answer = begin(request, left_s)
        except DynamoError as error:  # the client is closed
            with self._lock:
                call.withdraw()
            if call.may_have_written:
                raise OutcomeUnknown(NAME, request.key, reason=str(error)) from error
            raise
        try:
            reply = cast(RoundReply | ErrorReply, answer.result())
        except DynamoError as error:
            return error
        with self._lock:
            call.is_ended_by(reply)
        return reply
