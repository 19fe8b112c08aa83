"""Client-coordinated reads, which save a network hop when keys are read one after another.

The client asks R owners at once. The first sends its copy, and the others send only their
versions. If all agree, that copy is the answer. Otherwise the get goes to a coordinator as
usual, which merges and repairs the copies. Concurrent gets always use a coordinator, because
they gain more from being batched.

Source: the Dynamo paper, section 6.4.
"""

import math
from collections.abc import Callable
from itertools import count

import msgspec

from dynamo.net.client.calls import Operation
from dynamo.net.client.node_choice import candidates_for
from dynamo.net.client.ring_refresh import RingRefresh
from dynamo.net.client.second_requests import MIN_WAIT_S
from dynamo.protocol.messages import Get, GetReply, Message
from dynamo.values.versions import without_values

REST_S = 10.0
"""How long direct reads are suspended after an owner was slow or refused.

A coordinator copes better with that, because it asks all owners and uses the fastest replies.
"""


class DirectReads:
    """Coordinates a client's direct reads, one at a time.

    `settle` is called with the reply if the owners agree. Otherwise `hand_over` is called to
    send the get to a coordinator.
    """

    def __init__(
        self,
        client_id: str,
        nodes: RingRefresh,
        next_id: Callable[[], int],
        settle: Callable[[int, Message], None],
        hand_over: Callable[[list[Operation]], None],
    ) -> None:
        self._client_id = client_id
        self._nodes = nodes
        self._next_id = next_id
        self._settle = settle
        self._hand_over = hand_over
        self.id: int | None = None
        """The request id of the direct read in progress, or None."""
        self._operation: Operation
        self._replies: dict[str, GetReply | None] = {}
        self._turns = count()
        self._last_get_at = self._began_at = self._rests_until = -math.inf

    def begin(self, operation: Operation, now: float) -> bool:
        """Try to start the client's only open operation as a direct read.

        Returns False if the operation must go to a coordinator instead.
        """
        get = operation.request
        if type(get) is not Get or len(get.keys) > 1 or get.n or get.round or self.id:
            return False
        # Leave occasional gets to a coordinator: they are in no hurry, and it repairs all N copies.
        is_in_loop = now - self._last_get_at < MIN_WAIT_S
        self._last_get_at = now
        if not is_in_loop or now < self._rests_until:
            return False
        owners = candidates_for(operation, self._nodes, forwards=False)
        r = get.r or self._nodes.r
        if not 2 <= r <= len(owners):
            return False
        first, *others = owners
        turn = next(self._turns) % len(others)  # so that all copies are read now and then
        asked = (first, *(others[turn:] + others[:turn])[: r - 1])
        self.id = self._next_id()
        self._operation = operation
        self._began_at = now
        self._replies = dict.fromkeys(asked)
        request = msgspec.structs.replace(get, id=self.id, asked=asked)
        for node in asked:
            self._nodes.links[node].send([operation.envelope(self._client_id, node, request)])
        return True

    def on_reply(self, node: str, reply: Message | None, now: float) -> None:
        """Record an owner's reply, or None for a lost request. Finish when all have answered."""
        if not isinstance(reply, GetReply) or not reply.siblings:
            self._give_up(now)
            return
        self._replies[node] = reply
        first, *others = self._replies.values()
        if first is None or None in others:
            return
        self.id = None
        outline = (without_values(first.siblings[0]),)
        if all(other and other.siblings == outline for other in others):
            self._settle(self._operation.request.id, first)
        else:
            self._hand_over([self._operation])

    def check(self, now: float) -> None:
        if self.id and now - self._began_at > MIN_WAIT_S:
            self._give_up(now)

    def _give_up(self, now: float) -> None:
        self.id = None
        self._rests_until = now + REST_S
        self._hand_over([self._operation])
