"""Limits the puts that a client has in flight. Further ones wait, in the order of their calls."""

import math
from collections import OrderedDict
from collections.abc import Iterable, Iterator

from dynamo.net.client.calls import Operation
from dynamo.net.traffic import Traffic
from dynamo.protocol.messages import Put

WINDOW_BYTES = 64 << 20
"""Enough to keep several nodes busy, and half of what the queue of a link or a node holds."""


class WriteWindow:
    """The puts of one client. Reads pass: their requests are small. Bulk work has a lane of its
    own, because nodes may keep it waiting."""

    def __init__(self) -> None:
        self._bulk = _Lane()
        self._others = _Lane()
        self.progress_at = -math.inf
        """When a put has last succeeded or moved. The timeouts of the waiting ones begin then."""

    @property
    def waiting(self) -> int:
        return len(self._bulk.waiting) + len(self._others.waiting)

    def holds(self, operation: Operation) -> bool:
        return operation in self._lane(operation).waiting

    def admit(self, arrived: Iterable[Operation]) -> list[Operation]:
        """The operations to send now: of those that wait, and of the new ones."""
        admitted = [*self._others.advance(), *self._bulk.advance()] if self.waiting else []
        for operation in admitted:
            operation.renew(self.progress_at)
        new = [op for op in arrived if type(op.request) is not Put or self._lane(op).add(op)]
        return admitted + new

    def release(self, operation: Operation) -> None:
        """An operation has ended."""
        self._lane(operation).release(operation)

    def _lane(self, operation: Operation) -> "_Lane":
        return self._bulk if operation.traffic is Traffic.BULK else self._others


class _Lane:
    def __init__(self) -> None:
        self._in_flight: set[Operation] = set()
        self._bytes = 0
        self.waiting: OrderedDict[Operation, None] = OrderedDict()

    def add(self, put: Operation) -> bool:
        """True if the put is to be sent now; otherwise it waits."""
        if not self.waiting and self._enter(put):
            return True
        self.waiting[put] = None
        return False

    def advance(self) -> Iterator[Operation]:
        """The waiting puts for which there is room now."""
        while self.waiting and self._enter(next(iter(self.waiting))):
            yield self.waiting.popitem(last=False)[0]

    def release(self, operation: Operation) -> None:
        if operation in self._in_flight:
            self._in_flight.remove(operation)
            self._bytes -= operation.weight
        elif self.waiting:
            self.waiting.pop(operation, None)

    def _enter(self, put: Operation) -> bool:
        if self._in_flight and self._bytes + put.weight > WINDOW_BYTES:
            return False
        self._in_flight.add(put)
        self._bytes += put.weight
        return True
