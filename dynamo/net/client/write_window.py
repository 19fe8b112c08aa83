"""Limits the puts that a client has in flight. Further ones wait, in the order of their calls."""

import math
from collections import OrderedDict
from collections.abc import Iterable, Iterator

from dynamo.net.client.calls import Operation
from dynamo.net.traffic import Traffic
from dynamo.protocol.messages import Put

WINDOW_BYTES = 64 << 20
"""The maximum size of the puts in flight in each lane.

It is enough to keep several nodes busy, and half the capacity of a link's or a node's queue.
"""


class WriteWindow:
    """Holds back a client's puts while too many bytes are in flight.

    Reads are never held back, because their requests are small. Bulk work has a separate queue
    and limit (a *lane*), because nodes may keep it waiting.
    """

    def __init__(self) -> None:
        self._bulk = _Lane()
        self._others = _Lane()
        self.progress_at = -math.inf
        """When any put last made progress. The timeouts of waiting puts restart from this time."""

    @property
    def waiting(self) -> int:
        return len(self._bulk.waiting) + len(self._others.waiting)

    def holds(self, operation: Operation) -> bool:
        return operation in self._lane(operation).waiting

    def admit(self, arrived: Iterable[Operation]) -> list[Operation]:
        """Return the waiting and new operations that may be sent now, and queue the rest."""
        admitted = [*self._others.advance(), *self._bulk.advance()] if self.waiting else []
        for operation in admitted:
            operation.renew(self.progress_at)
        new = [op for op in arrived if type(op.request) is not Put or self._lane(op).add(op)]
        return admitted + new

    def release(self, operation: Operation) -> None:
        """Remove a finished operation, which frees its share of the window."""
        self._lane(operation).release(operation)

    def _lane(self, operation: Operation) -> "_Lane":
        return self._bulk if operation.traffic is Traffic.BULK else self._others


class _Lane:
    def __init__(self) -> None:
        self._in_flight: set[Operation] = set()
        self._bytes = 0
        self.waiting: OrderedDict[Operation, None] = OrderedDict()

    def add(self, put: Operation) -> bool:
        """Return True if the put may be sent now. Otherwise queue it and return False."""
        if not self.waiting and self._enter(put):
            return True
        self.waiting[put] = None
        return False

    def advance(self) -> Iterator[Operation]:
        """Admit and yield the waiting puts that now fit into the window, oldest first."""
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
