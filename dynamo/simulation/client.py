"""A simulated client, which passes a script's operations to the real client's `Router`.

The router makes all decisions: which nodes to ask, what to coalesce, hedge and retry, and which
timestamps to use. This module stands in for the calling program, and records what happens.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial

from dynamo.errors import Conflict, DynamoError
from dynamo.net.client import calls
from dynamo.net.client.put_order import PutOrder
from dynamo.net.client.router import TICK_S, Router
from dynamo.net.traffic import Traffic
from dynamo.protocol.messages import (
    ClientRequest,
    Envelope,
    ErrorReason,
    ErrorReply,
    Get,
    GetReply,
    Item,
    ListKeys,
    ListKeysReply,
    Put,
)
from dynamo.simulation.history import Operation
from dynamo.simulation.links import ClientClock, VirtualNodes
from dynamo.simulation.observer import Observer
from dynamo.simulation.world import World
from dynamo.values.versions import Siblings

RING_REFRESH_SHARE = 0.2
"""The fraction of operations that first update the client's ring, which is often outdated."""
FEW_NODES_SHARE = 0.3
"""The fraction of operations that can reach only three random nodes, which often must forward."""
STREAM_GAPS_S = (0.0, 0.005, 0.01, 0.02)
"""The possible pauses after a put that is not awaited. Simultaneous puts are coalesced."""

Readings = dict[str, Siblings]
"""The result of a client's latest get of each key."""


class VirtualClient:
    """A simulated client that performs a script of operations.

    The script is an iterator, so it can base later operations on the results in `readings`.
    """

    def __init__(self, name: str, world: World, ids: Iterator[int], pause_s: float) -> None:
        self.name = name
        self.readings: Readings = {}
        self.on_end: Callable[[Operation], None] = lambda operation: None
        """Called with each operation that has ended."""
        self._world = world
        self._ids = ids
        self._pause_s = pause_s
        self._random = random = world.plan.stream(f"client {name}")
        skew_s = world.plan.clock_skew_s
        self._clock = ClientClock(world, random.uniform(-skew_s, skew_s))
        self._nodes = VirtualNodes(world, self, random)
        wake = partial(world.clock.after, 0.0, self._route)
        self._router = Router(name, self._nodes, self._clock, random.random, ids.__next__, wake)
        self._put_order = PutOrder()
        self._observer = Observer(world, self._nodes)
        self._unfinished = 0
        """The number of calls that the router has not completed."""
        self._is_ticking = False
        self._has_script = False
        world.network.receivers[name] = self.receive

    @property
    def working(self) -> bool:
        return self._has_script or self._unfinished > 0

    def has_ended(self) -> bool:
        """Return whether all operations of the script have ended."""
        return not self.working

    def follow(self, script: Iterator[Operation]) -> None:
        self._script = script
        self._has_script = True
        self._rest()

    def nodes_for(self, operation: Operation) -> list[str]:
        """Return the nodes that the client can reach, in its order of preference."""
        if operation.at_node:
            return [operation.at_node]
        if self._random.random() < FEW_NODES_SHARE:
            running = self._world.running
            return self._random.sample(running, min(3, len(running)))
        members = self._nodes.ring.members
        return self._random.sample(sorted(members), len(members))

    # The way between the router and the network ---------------------------------------------------

    def receive(self, envelope: Envelope) -> bool:
        self._nodes.links[envelope.sender].receive(envelope)
        return True

    def prepare(self, envelope: Envelope) -> Envelope | None:
        request = self._router.prepare(envelope)
        if request is not None:
            self._observer.on_request(request)
        return request

    def on_replies(self, replies: list[Envelope]) -> None:
        for reply in replies:
            self._observer.on_reply(reply)
        self._router.on_replies(replies)

    def on_lost(self, requests: list[Envelope], error: DynamoError) -> None:
        self._observer.excuse_next_get()
        self._router.on_lost(requests, error)

    def _route(self) -> None:
        self._router.route()

    def _tick(self) -> None:
        self._router.tick(self._world.clock.now)
        self._is_ticking = self._unfinished > 0
        if self._is_ticking:
            self._world.clock.after(TICK_S, self._tick)

    # The calling program --------------------------------------------------------------------------

    def _rest(self) -> None:
        pause_s = self._random.expovariate(1 / self._pause_s) if self._pause_s else 0.0
        self._world.clock.after(pause_s, self._begin)

    def _begin(self) -> None:
        for operation in self._script:
            self._start(operation)
            if operation.is_awaited:
                return
            if gap_s := self._random.choice(STREAM_GAPS_S):
                self._world.clock.after(gap_s, self._begin)
                return
        self._has_script = False

    def _start(self, operation: Operation) -> None:
        world = self._world
        operation.client = self.name
        world.history.begin(operation, world.clock.now, self._clock.ahead_s)
        if self._random.random() < RING_REFRESH_SHARE:
            self._nodes.refresh()
        self._nodes.favourites = self.nodes_for(operation)
        self._observer.begin(operation)
        if operation.kind in ("list", "scan"):
            self._ask_for_page(operation, "")
            return
        if operation.batch:
            gets = [Operation("get", key, client=self.name) for key in operation.batch]
            for get in gets:
                if get.key in world.plan.key_names:
                    world.history.begin(get, world.clock.now, self._clock.ahead_s)
            self._ask_for_batch([*gets, operation])
            return
        if operation.with_neighbour:
            # The checked key comes last, to catch a node that treats a batch like its first key.
            neighbour = world.neighbour_of(operation.key, same_partition=operation.kind == "get")
            self._call(operation, self._request(operation, neighbour), lambda outcome: None)
        request = self._request(operation, operation.key)
        self._call(operation, request, partial(self._end, operation))

    def _request(self, operation: Operation, key: str) -> Get | Put:
        if operation.kind == "get":
            return Get(next(self._ids), (key,), r=operation.r)
        return Put(
            next(self._ids),
            (Item(key, operation.value, operation.context),),
            operation.written_at,
            durable=operation.durable,
            expires_at=operation.expires_at,
            ephemeral=operation.ephemeral,
            condition=operation.condition,
            first_try=True,
        )

    def _ask_for_batch(self, gets: list[Operation]) -> None:
        request = Get(next(self._ids), tuple(get.key for get in gets))
        self._call(gets[-1], request, partial(self._take_batch, gets))

    def _take_batch(self, gets: list[Operation], reply: calls.Outcome) -> None:
        """Record the copies in `reply`, and ask again for the keys that did not fit into it."""
        *others, last = gets
        if not isinstance(reply, GetReply):
            self._end(last, reply)
            return
        for get, copy in zip(others, reply.siblings):
            get.succeeded = True
            get.ended_at = self._world.clock.now
            get.siblings = copy
        if unanswered := gets[len(reply.siblings) :]:
            self._ask_for_batch(unanswered)
        else:
            self._end(last, GetReply(reply.id, reply.siblings[-1:], reply.nodes))

    def _ask_for_page(self, operation: Operation, after: str) -> None:
        id = next(self._ids)
        if operation.kind == "list":
            request = ListKeys(id, operation.key, after, operation.limit)
        else:
            partition = self._nodes.ring.partition_of(operation.key)
            request = ListKeys(id, "key", after, operation.limit, partition=partition)
        self._call(operation, request, partial(self._take_page, operation))

    def _call(
        self, operation: Operation, request: ClientRequest, then: Callable[[calls.Outcome], None]
    ) -> None:
        """Hand a request to the router, as `Client` does, and pass its outcome to `then`."""
        world = self._world
        key = request.key if isinstance(request, Get | Put) else operation.key
        traffic = Traffic.BULK if world.plan.application else Traffic.OTHER
        timeout_s = world.plan.settings.timeout_s
        routed = calls.Operation(operation.kind, key, request, timeout_s, traffic=traffic)
        routed.is_strict = not (isinstance(request, Get) and world.plan.has_patient_gets)
        if isinstance(request, Put) and operation.is_blind:
            if operation.is_awaited:
                routed.orders = self._put_order.for_awaited_write([key])
            else:
                routed.orders = self._put_order.for_async_put(key)

        def finish(outcomes: Sequence[calls.Outcome]) -> None:
            # Leave the router first, because a call's future would swallow exceptions.
            operation.has_waited |= key == operation.key and routed.unknown is not None
            world.clock.after(0.0, self._finish, then, calls.share_of(outcomes[0], key))

        self._unfinished += 1
        self._router.dispatch(calls.Call([routed], finish, is_async=not operation.is_awaited))
        self._observer.on_put(routed.request)
        if not self._is_ticking:
            self._is_ticking = True
            world.clock.after(TICK_S * self._random.random(), self._tick)

    def _finish(self, then: Callable[[calls.Outcome], None], outcome: calls.Outcome) -> None:
        self._unfinished -= 1
        then(outcome)

    def _take_page(self, operation: Operation, page: calls.Outcome) -> None:
        if isinstance(page, ListKeysReply):
            operation.listed += page.keys
            operation.scanned.update(zip(page.keys, page.summaries))
            if page.after:
                self._ask_for_page(operation, page.after)
                return
        self._end(operation, page)

    def _end(self, operation: Operation, outcome: calls.Outcome) -> None:
        operation.succeeded = not isinstance(outcome, DynamoError | ErrorReply)
        operation.ended_at = self._world.clock.now
        if isinstance(outcome, GetReply):
            operation.siblings = self.readings[operation.key] = outcome.siblings[0]
        elif isinstance(outcome, Conflict):
            operation.refusal = ErrorReason.CONFLICT
        self._observer.end(operation, outcome)
        self.on_end(operation)
        if operation.is_awaited:
            self._rest()
