"""Groups keys into batches, which travel in one request because the same nodes store them.

A call with many keys is cut into batches of one partition each, which have the same owners even
while partitions move to other nodes. `dynamo.net.client.flow_control` sends them.

Single puts and gets of many callers are coalesced: requests that arrive together become one, and
each caller gets its own reply. For a node a put in a batch takes a third of the time of a single
one. Puts are coalesced if their keys have the same owners, gets if their keys are of one partition:
whether a node can answer a get depends on the partition (`dynamo.protocol.replica.bootstrap`).
Of several puts of one key, only the last value is sent, and all share its outcome.
A node refuses puts whose owners differ by its own ring state; then each is sent alone.
"""

from collections.abc import Callable, Container, Hashable, Iterable, Iterator, Sequence
from itertools import chain

import msgspec

from dynamo.net.client.calls import Operation, Outcome, PartlyWritten, share_of
from dynamo.protocol.messages import ErrorReply, Get, GetReply, Put
from dynamo.values.ring import Ring

BATCH_KEYS = 500
BATCH_BYTES = 1 << 20
"""The maximum size of a batch's values. A single larger value is a batch of its own."""
SHORT_BATCH_KEYS = 50
"""The maximum keys per batch while the cluster serves an application.

It is small because the application's requests wait while a node handles a batch.
"""
FEW_KEYS = 8
"""A batch with at most this many keys is read with one request per key.

Values that are read a few at a time may be large, and the size of a reply is limited.
"""
SMALL_BYTES = 4096
"""The maximum value size of a put that is coalesced. Larger values gain nothing in a batch."""
BATCH_ITEMS = BATCH_BYTES // SMALL_BYTES
LARGE_BATCH = 100
"""A batch of at least this many operations gains little from sharing a call with others."""
LATER_S = 0.1
"""How much later a batch times out than its operations, so that each times out individually."""

Batch = Sequence[str]
SizeBytes = Callable[[str], int]
"""A function that returns the size of a key's value."""


def batches_of(
    keys: Iterable[str],
    ring: Ring,
    size_bytes: SizeBytes,
    is_short: Callable[[], bool] = lambda: False,
) -> Iterator[Batch]:
    """Split `keys` into batches that each lie within one partition.

    `is_short()` selects the smaller batch size. It is called again for each partition, because
    its answer can change during a call that takes minutes.

    >>> [len(batch) for batch in batches_of(map(str, range(1000)), Ring(("n1",)), lambda key: 0)]
    [500, 500]
    """
    by_partition: dict[int, list[str]] = {}
    for key in keys:
        by_partition.setdefault(ring.partition_of(key), []).append(key)
    for partition_keys in by_partition.values():
        yield from _cut(partition_keys, size_bytes, SHORT_BATCH_KEYS if is_short() else BATCH_KEYS)


def singly(batches: Iterable[Batch]) -> Iterator[Batch]:
    """Yield large batches unchanged, and split those of up to `FEW_KEYS` into single keys."""
    for batch in batches:
        if len(batch) > FEW_KEYS:
            yield batch
        else:
            yield from ([key] for key in batch)


def isolating(keys: Container[str], batches: Iterable[Batch]) -> Iterator[Batch]:
    """Yield the batches, with each of `keys` moved into a batch of its own.

    >>> list(isolating({"b", "d"}, [["a", "b", "c"], ["d"]]))
    [['b'], ['a', 'c'], ['d']]
    """
    for batch in batches:
        yield from ([key] for key in batch if key in keys)
        if others := [key for key in batch if key not in keys]:
            yield others


def _cut(keys: Sequence[str], size_bytes: SizeBytes, max_keys: int) -> Iterator[Batch]:
    batch: list[str] = []
    batch_bytes = 0
    for key in keys:
        size = size_bytes(key)
        if batch and (len(batch) >= max_keys or batch_bytes + size > BATCH_BYTES):
            yield batch
            batch = []
            batch_bytes = 0
        batch.append(key)
        batch_bytes += size
    if batch:
        yield batch


class CoalescedOperation(Operation):
    """One request that carries the puts, or the gets, of several callers: its `members`."""

    __slots__ = ("_writers", "members")

    def __init__(self, id: int, members: Sequence[Operation]) -> None:
        first = members[0]
        super().__init__(first.name, first.key, _batch_request(id, members), first.timeout_s)
        self.members = members
        self.traffic = first.traffic
        self.is_strict = first.is_strict
        for member in members:
            member.sent_as = id
            member.sent_at = member.began_at
            if member.orders:
                member.orders[member.key].note(self.request.written_at)  # type: ignore[union-attr]
        self._writers: dict[str, Operation] = {}
        self.began_at = max(member.began_at for member in members)
        self.deadline = max(member.deadline for member in members) + LATER_S

    @property
    def is_large(self) -> bool:
        return len(self.members) >= LARGE_BATCH

    def writer_of(self, key: str) -> Operation:
        # The request contains only the last of the batch's puts for a key.
        self._writers = self._writers or {member.key: member for member in self.members}
        return self._writers[key]

    def renumber(self, id: int) -> None:
        super().renumber(id)
        for member in self.members:
            member.sent_as = id

    def on_progress(self, now: float) -> None:
        for member in self.members:
            member.is_moving = True
        super().on_progress(now)

    def renew(self, now: float) -> None:
        for member in self.members:
            member.renew(now)
        self.deadline = max(member.deadline for member in self.members) + LATER_S

    def shares(self, outcome: Outcome) -> Iterator[tuple[Operation, Outcome | None]]:
        """Yield each member with its part of the outcome, or with None if it must be resent."""
        if isinstance(outcome, GetReply):
            copies = list(outcome.siblings)
            for member, copy in zip(self.members, copies):
                yield member, GetReply(member.request.id, (copy,), outcome.nodes)
            for member in self.members[len(copies) :]:
                yield member, None
        elif isinstance(outcome, PartlyWritten):
            for member in self.members:
                yield member, share_of(outcome, member.key)
        else:
            again = isinstance(outcome, ErrorReply) and outcome.concerns_one_key
            if again:
                self._pass_on_time()
            for member in self.members:
                yield member, None if again else outcome

    def _pass_on_time(self) -> None:
        """Copy the batch's timestamp to the puts that it may have written: the last per key.

        If such a put were resent with its own timestamp, nodes would take it for a new write.
        """
        if isinstance(self.request, Put):
            written_at = self.request.written_at
            for member in {member.key: member for member in self.members}.values():
                member.request = msgspec.structs.replace(member.request, written_at=written_at)
                member.began_at = self.began_at


def coalesce(
    operations: Iterable[Operation], ring: Ring, n: int, next_id: Callable[[], int]
) -> Iterator[Operation]:
    """Merge compatible operations into batches, and yield the others unchanged.

    `n` is the cluster's default number of replicas.
    """
    groups: dict[Hashable, dict[Hashable, list[Operation]]] = {}
    for operation in operations:
        group = _group_of(operation, ring, n)
        if group is None:
            yield operation
        else:
            # The puts of one key share an item, but each get needs its own part of the reply.
            item = operation.key if type(operation.request) is Put else operation
            groups.setdefault(group, {}).setdefault(item, []).append(operation)
    for items in groups.values():
        for batch in _cut_group(items.values()):
            yield batch[0] if len(batch) == 1 else CoalescedOperation(next_id(), batch)


def _cut_group(items: Iterable[list[Operation]]) -> Iterator[list[Operation]]:
    """Yield the members of each batch. `items` lists the operations of each item, oldest first."""
    sharing = []
    for operations in items:
        # The timestamp of another key's put could move a followed put past the write that follows
        # it. And a timestamp that is ahead of the clock must not spread to other keys.
        if operations[-1].is_followed or any(put.is_ahead for put in operations):
            yield operations
        else:
            sharing.append(operations)
    for start in range(0, len(sharing), BATCH_ITEMS):
        yield list(chain.from_iterable(sharing[start : start + BATCH_ITEMS]))


def _group_of(operation: Operation, ring: Ring, n: int) -> Hashable | None:
    """Return a value that is equal for operations that may share a batch, or None to send alone."""
    request = operation.request
    if not isinstance(request, (Put, Get)) or request.round:
        return None
    if operation.has_many_keys or operation.keeps_time:
        return None
    common = operation.name, operation.timeout_s, operation.is_strict, operation.traffic
    if isinstance(request, Get):
        return *common, ring.partition_of(request.key), request.n, request.r
    (item,) = request.items
    if item.context is not None or request.condition or len(item.value or b"") > SMALL_BYTES:
        return None
    kind = request.durable, request.expires_at, request.ephemeral, request.first_try
    owners = frozenset(ring.preference_list(item.key, min(request.n or n, n)))
    # A batch's puts of one key share their outcome, and a blocking put can't await a follower.
    return *common, owners, request.n, request.w, kind, operation.is_awaited


def _batch_request(id: int, members: Sequence[Operation]) -> Put | Get:
    requests: list[Put | Get] = [member.request for member in members]  # type: ignore[misc]
    first = requests[0]
    if isinstance(first, Get):
        keys = tuple([request.key for request in requests])
        return msgspec.structs.replace(first, id=id, keys=keys)
    puts: list[Put] = requests  # type: ignore[assignment]
    # All puts are concurrent, so each may have the latest of their timestamps.
    return msgspec.structs.replace(
        first,
        id=id,
        items=tuple({put.key: put.items[0] for put in puts}.values()),
        written_at=max([put.written_at for put in puts]),
    )
