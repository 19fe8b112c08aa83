"""Client-coordinated reads, which save a network hop and need not wait for the nodes' commits.

The client asks R owners at once. The first sends its copy, and the others send only their
versions. If all agree, that copy is the answer. Otherwise the get goes to a coordinator as
usual, which merges and repairs the copies. A busy client's gets always use a coordinator, because
they gain more from being batched.

Source: the Dynamo paper, section 6.4.
"""

import math
from collections.abc import Callable, Collection
from itertools import count
from typing import NamedTuple

import msgspec

from dynamo.net.client.calls import Operation
from dynamo.net.client.hedged_requests import MIN_WAIT_S, HedgedRequests
from dynamo.net.client.node_choice import candidates_for, is_arriving
from dynamo.net.client.surroundings import Nodes
from dynamo.net.traffic import Traffic
from dynamo.protocol.messages import Get, GetReply, Message, Progress
from dynamo.values.versions import without_values

COORDINATED_EVERY = 20
"""The first get, and one in this many, go to a coordinator, because it repairs all N copies."""
MAX_OPEN = 8
"""The number of unfinished operations above which a client is too busy for direct reads."""
MAX_EXTRA_DELAY_S = 0.005
"""An owner is not asked if its round trip exceeds those of R other owners by more than this."""
VALUE_WAIT_S = 2 * MIN_WAIT_S
"""How long the owner that sends the value may be silent. The value may be large."""
MIN_REST_S = 0.25
MAX_REST_S = 10.0
"""The bounds of the time for which an owner is not asked after it was slow or refused.

The time doubles with each consecutive failure.
"""


class _Rest(NamedTuple):
    duration_s: float = 0.0
    ends_at: float = -math.inf


_NO_REST = _Rest()


class DirectReads:
    """Coordinates a client's direct reads, one at a time.

    `settle` is called with the reply if the owners agree. Otherwise `hand_over` is called to
    send the get to a coordinator. If a reply is still arriving then, the direct read continues,
    and may call `settle` before the coordinator answers.
    """

    def __init__(
        self,
        client_id: str,
        nodes: Nodes,
        hedged: HedgedRequests,
        next_id: Callable[[], int],
        settle: Callable[[int, Message], None],
        hand_over: Callable[[list[Operation]], None],
    ) -> None:
        self._client_id = client_id
        self._nodes = nodes
        self._hedged = hedged
        self._next_id = next_id
        self._settle = settle
        self._hand_over = hand_over
        self.id: int | None = None
        """The request id of the direct read in progress, or None."""
        self._operation: Operation
        self._replies: dict[str, GetReply | None] = {}
        self._gets = count()
        self._turns = count()
        self._is_handed_over = False
        self._heard_at = -math.inf
        """When the read in progress began, or one of its replies was last seen arriving."""
        self._rests: dict[str, _Rest] = {}

    def begin(self, operation: Operation, unfinished: Collection[Operation], now: float) -> bool:
        """Try to start `operation`, one of the client's `unfinished` operations, as a direct read.

        Returns False if the operation must go to a coordinator instead.
        """
        get = operation.request
        if type(get) is not Get or len(get.keys) > 1 or get.n or get.round or self.id:
            return False
        # Bulk values are large, and are fetched twice if the owners disagree.
        if operation.traffic is Traffic.BULK or not _is_solitary(operation, unfinished):
            return False
        if next(self._gets) % COORDINATED_EVERY == 0:
            return False
        candidates = candidates_for(operation, self._nodes, forwards=False)
        owners = [node for node in candidates if self._is_prompt(node, now)]
        r = get.r or self._nodes.r
        if not 2 <= r <= len(owners):
            return False
        first, *others = self._hedged.by_link_speed(self._nearest(owners, r), now)
        turn = next(self._turns) % len(others)  # so that all copies are read now and then
        asked = (first, *(others[turn:] + others[:turn])[: r - 1])
        self.id = self._next_id()
        self._operation = operation
        self._is_handed_over = False
        self._heard_at = now
        self._replies = dict.fromkeys(asked)
        request = msgspec.structs.replace(get, id=self.id, asked=asked)
        for node in asked:
            self._nodes.links[node].send([operation.envelope(self._client_id, node, request)])
        return True

    def _is_prompt(self, node: str, now: float) -> bool:
        """Return whether `node` can be expected to answer before the read is given up."""
        link = self._nodes.links[node]
        is_resting = now < self._rests.get(node, _NO_REST).ends_at
        return link.idle and link.round_trip_s < MIN_WAIT_S and not is_resting

    def _nearest(self, owners: list[str], r: int) -> list[str]:
        """Return the `r` nearest owners and all that are about as near, in their given order."""
        round_trips_s = [self._nodes.links[node].round_trip_s for node in owners]
        limit_s = sorted(round_trips_s)[r - 1] + MAX_EXTRA_DELAY_S
        return [node for node, trip_s in zip(owners, round_trips_s) if trip_s <= limit_s]

    def on_reply(self, node: str, reply: Message | None, now: float) -> None:
        """Record an owner's reply, or None for a lost request. Finish when all have answered."""
        if type(reply) is Progress:
            self._operation.renew(now)
            return
        if not isinstance(reply, GetReply) or not reply.siblings:
            self.id = None
            self._ask_coordinator([node], now)
            return
        if not self._is_handed_over:
            self._rests.pop(node, None)
        self._replies[node] = reply
        first, *others = self._replies.values()
        if first is None or None in others:
            return
        self.id = None
        outline = (without_values(first.siblings[0]),)
        if all(other and other.siblings == outline for other in others):
            self._settle(self._operation.request.id, first)
        else:
            self._ask_coordinator([], now)

    def check(self, now: float) -> None:
        """Ask a coordinator if an owner is slow, unless the get may wait for an arriving reply."""
        if not self.id:
            return
        silent = [node for node, reply in self._replies.items() if reply is None]
        lacks_only_value = silent == list(self._replies)[:1]
        if now - self._heard_at <= (VALUE_WAIT_S if lacks_only_value else MIN_WAIT_S):
            return
        senders = [node for node in silent if is_arriving(self.id, node, self._nodes)]
        for node in senders:
            self._hedged.on_arriving(node, now - self._operation.began_at, now)
        if not senders:
            self.id = None
        elif self._operation.may_await_reply(now):
            self._heard_at = now  # the other replies may be queued behind that one
            return
        if not self._is_handed_over:
            self._operation.tried.add(silent[0])  # so that another node coordinates the get
            self._ask_coordinator(silent, now)

    def _ask_coordinator(self, failed_nodes: list[str], now: float) -> None:
        """Hand the get over and let the failed nodes rest, unless that has happened already."""
        if self._is_handed_over:
            return
        self._is_handed_over = True
        for node in failed_nodes:
            doubled_s = 2 * self._rests.get(node, _NO_REST).duration_s
            rest_s = min(max(doubled_s, MIN_REST_S), MAX_REST_S)
            self._rests[node] = _Rest(rest_s, now + rest_s)
        self._hand_over([self._operation])


def _is_solitary(get: Operation, unfinished: Collection[Operation]) -> bool:
    """Return whether the client's other operations are few, and concern other keys.

    While a `put_async` of the same key is in progress, the owners' copies are likely to differ.
    """
    return len(unfinished) <= MAX_OPEN and all(
        other is get or other.key != get.key for other in unfinished
    )
