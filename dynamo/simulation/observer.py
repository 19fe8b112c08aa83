"""Watches the messages of a simulated client, and adds what the checkers need to the history."""

from dynamo.net.client.calls import Outcome
from dynamo.protocol.messages import Envelope, Get, GetReply, Message, Progress, Put, PutReply
from dynamo.simulation.history import Operation
from dynamo.simulation.links import VirtualNodes
from dynamo.simulation.world import World
from dynamo.simulation.writes import Violation


class Observer:
    """Records the timestamps and quorums of one client's writes, and checks its reads."""

    def __init__(self, world: World, nodes: VirtualNodes) -> None:
        self._world = world
        self._nodes = nodes
        self._writes: dict[tuple[str, bytes | None], Operation] = {}
        """The client's latest write of each key and value."""
        self._carried: dict[int, list[Operation]] = {}
        """The writes in each request, by request id."""
        self._last_stored: dict[str, Operation] = {}
        """For each key, the latest blind write that has succeeded without waiting for another."""
        self._get: Operation | None = None
        self._request: Get | None = None
        """The latest request of `_get`, unless a reply or a loss justifies a further request."""

    def begin(self, operation: Operation) -> None:
        if operation.kind == "get":
            self._get = operation
            self._request = None
        elif operation.kind in ("put", "delete"):
            self._writes[operation.key, operation.value] = operation

    def end(self, operation: Operation, outcome: Outcome) -> None:
        """Give a put that has waited for a later write the guarantees of that write."""
        if not (isinstance(outcome, PutReply) and operation.is_blind):
            return
        stored = self._last_stored.get(operation.key, operation)
        if operation.has_waited:
            if stored.number <= operation.number:
                text = f"{operation} waited, and succeeded although no later write has"
                self._world.violations.append(Violation("unfounded success", operation.key, text))
            operation.nodes = stored.nodes
            operation.lists = stored.lists
            operation.durable = stored.durable
            return
        if not operation.nodes:  # a batch has sent a later put of the key instead
            operation.nodes = outcome.nodes
            operation.lists = self._world.write_lists(operation.key)
        if stored.number <= operation.number:
            self._last_stored[operation.key] = operation

    def on_request(self, envelope: Envelope) -> None:
        request = envelope.message
        if isinstance(request, Put):
            self.on_put(request)
            writes = (self._writes.get((item.key, item.value)) for item in request.items)
            self._carried[request.id] = list(filter(None, writes))
        elif isinstance(request, Get) and self._get and self._get.key in request.keys:
            self._check_not_arriving(self._get)
            self._get.is_direct = bool(request.asked)
            self._request = request

    def on_put(self, put: Message) -> None:
        """Record the timestamp of each write that `put` would store."""
        if isinstance(put, Put):
            for item in put.items:
                if write := self._writes.get((item.key, item.value)):
                    self._world.history.move(write, put.written_at)

    def on_reply(self, envelope: Envelope) -> None:
        reply = envelope.message
        if isinstance(reply, PutReply):
            for write in self._carried[reply.id]:
                if write.ended_at is None:
                    write.nodes = reply.nodes
                    write.lists = self._world.write_lists(write.key)
                    write.overtaken |= any(newer.key == write.key for newer in reply.overtakers)
        elif self._request and reply.id == self._request.id and not isinstance(reply, Progress):
            awaits_other_owners = (
                self._request.asked and isinstance(reply, GetReply) and reply.siblings
            )
            if not awaits_other_owners:
                self.excuse_next_get()

    def excuse_next_get(self) -> None:
        self._request = None

    def _check_not_arriving(self, get: Operation) -> None:
        """Check that a get is not sent again early, while its last request's reply is arriving."""
        plan = self._world.plan
        waited_s = self._world.clock.now - get.began_at
        if not plan.has_patient_gets or waited_s >= plan.settings.timeout_s / 2:
            return
        for name, link in self._nodes.links.items():
            if self._request and link.is_receiving(self._request.id):
                text = f"{get} was sent again while the reply of {name} was arriving"
                self._world.violations.append(Violation("fetched twice", get.key, text))
