"""The record of a simulated run: all client operations, their results, and all clock errors."""

import math
from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Literal

import msgspec

from dynamo.protocol.messages import Condition, ErrorReason, Item, Put, PutReply
from dynamo.values.contexts import MARKS, Context
from dynamo.values.versions import Siblings

Kind = Literal["get", "put", "delete", "list", "scan"]


@dataclass
class Operation:
    """One call of a simulated client. Times are simulation times unless stated otherwise."""

    kind: Kind
    key: str = ""
    """The key to read or write, the prefix to list, or a key in the partition to scan."""
    value: bytes | None = None
    """The value of a put, unique in the run."""
    context: Context | None = None
    saw: tuple[float, ...] = ()
    """The `written_at` times of the versions returned by the get that `context` came from."""
    durable: bool = True
    ttl_s: float = 0.0
    """Time to live, by the client's clock; 0 for no expiry."""
    ephemeral: bool = False
    condition: Condition = Condition.NONE
    r: int = 0
    """The requested read quorum, or 0 for the cluster's default."""
    limit: int = 1000
    """The maximum number of keys in each page of a listing."""
    with_neighbour: bool = False
    """Whether the client uses a second key with the same owners at once, to exercise batches."""
    batch: tuple[str, ...] = ()
    """The keys of the same partition that a get reads in the same request, before its own key."""
    is_awaited: bool = True
    """Whether the client waits for the operation. A put that it does not wait for must be blind."""
    has_waited: bool = False
    """Whether the outcome of a put depended on its client's later writes of the key."""
    is_direct: bool = False
    """Whether a get's last request went to R owners directly, without a coordinator."""
    at_node: str = ""
    """The only node that the client can reach, or "" to let the client choose."""
    client: str = ""
    number: int = 0
    written_at: float = 0.0
    """The write's timestamp, by the client's clock. It is unique, so it identifies the write."""
    earlier_times: tuple[float, ...] = ()
    """The previous values of `written_at`, if the client resent the write with a later time."""
    overtaken: bool = False
    """Whether the client was told of a newer write, and did not resend with a later timestamp."""
    began_at: float = 0.0
    ended_at: float | None = None
    succeeded: bool = False
    refusal: ErrorReason | None = None
    """`CONFLICT` if a node has refused a conditional put."""
    nodes: tuple[str, ...] = ()
    """The nodes that had stored the write when it was acknowledged."""
    lists: tuple[tuple[str, ...], ...] = ()
    """The key's preference lists when the write was acknowledged. Empty means the final owners."""
    siblings: Siblings | None = None
    """The result of a get."""
    listed: list[str] = field(default_factory=list)
    """The keys that a listing returned, from all its pages."""
    scanned: dict[str, bytes] = field(default_factory=dict)
    """The keys and values that a scan returned. A value is b"" if it must be read with a get."""

    @property
    def expires_at(self) -> float:
        """The time at which the value expires by the client's clock, or 0 if it never does."""
        return self.times[0] + self.ttl_s if self.ttl_s else 0.0

    @property
    def is_blind(self) -> bool:
        """Whether this write has neither a context nor a condition."""
        return self.context is None and self.condition is Condition.NONE

    @property
    def times(self) -> tuple[float, ...]:
        """All timestamps with which the write was sent. Any of them may have been stored."""
        return (*self.earlier_times, self.written_at)

    def __str__(self) -> str:
        what = (self.value or b"").decode()
        when = f"{self.began_at:.4f} to " + (f"{self.ended_at:.4f}" if self.ended_at else "never")
        return (
            f"{self.client}'s {self.kind} {self.number} {self.key} {what}".rstrip() + f" ({when})"
        )


@dataclass
class Clocks:
    """The wall clocks of all machines. A clock is correct until it is set."""

    epoch_s: float = 0.0
    """The correct wall clock time at the start of the simulation."""
    _settings: dict[str, list[tuple[float, float]]] = field(default_factory=dict)
    """The changes of each machine's clock, as (simulation time, clock error from then on)."""

    def set(self, name: str, at: float, error_s: float) -> None:
        self._settings.setdefault(name, [(-math.inf, 0.0)]).append((at, error_s))

    def earliest(self, began: float, ended: float) -> float:
        """Return the earliest time that any wall clock showed between two simulation times.

        >>> clocks = Clocks(epoch_s=100.0)
        >>> clocks.set("n1", 5.0, -60.0)
        >>> clocks.earliest(2.0, 4.0), clocks.earliest(2.0, 6.0), clocks.latest(2.0, 6.0)
        (102.0, 45.0, 106.0)
        """
        shown = [max(began, since) + error_s for since, _, error_s in self._errors(began, ended)]
        return self.epoch_s + min(shown, default=began)

    def latest(self, began: float, ended: float) -> float:
        """Return the latest time that any wall clock showed between two simulation times."""
        shown = [min(ended, until) + error_s for _, until, error_s in self._errors(began, ended)]
        return self.epoch_s + max(shown, default=ended)

    def agreed(self, began: float, ended: float) -> float:
        """Return the latest time that at least two clocks reached between two simulation times.

        >>> clocks = Clocks(epoch_s=100.0)
        >>> clocks.set("n1", 1.0, 60.0); clocks.set("n2", 5.0, 30.0)
        >>> clocks.agreed(2.0, 4.0), clocks.agreed(2.0, 6.0)
        (104.0, 136.0)
        """
        alone = [Clocks(self.epoch_s, {name: own}) for name, own in self._settings.items()]
        reached = sorted(clock.latest(began, ended) for clock in alone)
        return reached[-2] if len(reached) > 1 else self.epoch_s + ended

    def _errors(self, began: float, ended: float) -> Iterator[tuple[float, float, float]]:
        """Yield (start, end, clock error) for each clock setting in effect during this period."""
        yield -math.inf, math.inf, 0.0  # a correct clock is always included
        for settings in self._settings.values():
            ends = [at for at, _ in settings[1:]] + [math.inf]
            for (since, error_s), until in zip(settings, ends):
                if since <= ended and began <= until:
                    yield since, until, error_s


@dataclass
class History:
    """The operations of a run, in the order in which they began, and the events around them."""

    operations: list[Operation] = field(default_factory=list)
    deliveries: Counter[tuple[str, float]] = field(default_factory=Counter)
    """How often each write reached a coordinator, by (key, `written_at`)."""
    coordinators: dict[tuple[str, float], set[str]] = field(
        default_factory=lambda: defaultdict(set)
    )
    """The coordinators that each write reached, by (key, `written_at`)."""
    marked: dict[str, dict[float, int]] = field(default_factory=lambda: defaultdict(dict))
    """The arrival order of the writes that are not blind, by key and then by `written_at`.

    These writes carry a *mark*, by which nodes recognize a repeat (see `values.contexts`).
    """
    forgotten: set[tuple[str, float]] = field(default_factory=set)
    """The writes, as (key, `written_at`), that a coordinator may not have recognized as repeats.

    A context remembers only the latest `MARKS` writes. These writes arrived after at least
    that many newer writes, or arrived again after more than that many others.
    """
    old_disk_served_at: list[float] = field(default_factory=list)
    """The times at which a node served from an old disk, because no member had answered it."""
    crashed_at: list[float] = field(default_factory=list)
    down_at: dict[str, list[float]] = field(default_factory=lambda: defaultdict(list))
    """For each node, the times at which it crashed or another node considered it down."""
    changed_at: list[float] = field(default_factory=list)
    """When membership changes were committed."""
    clocks: Clocks = field(default_factory=Clocks)
    _stamps: set[float] = field(default_factory=set)

    def begin(self, operation: Operation, now: float, skew_s: float) -> None:
        operation.number = len(self.operations) + 1
        operation.began_at = now
        self._stamp(operation, now + skew_s)
        self.operations.append(operation)

    def next_round(self, operation: Operation, reply: PutReply, put: Put | None) -> Put | None:
        """Record that `reply` made a client resend its write as `put`, unless `put` is None.

        Return `put`, with any new timestamp made unique within the run.
        """
        if any(overtaker.key == operation.key for overtaker in reply.overtakers):
            operation.overtaken = True
        if put is None or operation.key not in put.keys or put.written_at == operation.written_at:
            return put
        operation.overtaken = False
        operation.earlier_times += (operation.written_at,)
        self._stamp(operation, put.written_at)
        return msgspec.structs.replace(put, written_at=operation.written_at)

    def move(self, operation: Operation, written_at: float) -> None:
        """Record that a write is sent with this timestamp, which may be a new one."""
        if written_at > operation.written_at:
            operation.overtaken = False
            operation.earlier_times += (operation.written_at,)
            operation.written_at = written_at
            self._stamps.add(written_at)

    def _stamp(self, operation: Operation, written_at: float) -> None:
        while written_at in self._stamps:
            written_at += 2e-6
        self._stamps.add(written_at)
        operation.written_at = written_at

    def count_delivery(self, node: str, put: Put, item: Item) -> None:
        write = item.key, put.written_at
        self.deliveries[write] += 1
        self.coordinators[write].add(node)
        if item.context is None and put.condition is Condition.NONE:
            return
        marked = self.marked[item.key]
        came_since = len(marked) - marked.setdefault(put.written_at, len(marked))
        written_later = sum(written_at > put.written_at for written_at in marked)
        if came_since > MARKS or written_later >= MARKS:
            self.forgotten.add(write)

    def may_be_stale(self, read: Operation) -> bool:
        """Return whether `read` may have counted an old disk that was not yet detected.

        This is a limit of the store: see "When nodes fail" in docs/reference/consistency.md.
        """
        ended_at = read.ended_at or math.inf
        return any(read.began_at <= at <= ended_at for at in self.old_disk_served_at)

    def owners_were_up(self, write: Operation, read: Operation) -> bool:
        """Return whether all owners of a key were up from the start of `write` until `read`."""
        for times in (self.down_at[node] for owners in write.lists for node in owners):
            if bisect_left(times, write.began_at) < bisect_left(times, read.ended_at or math.inf):
                return False
        return bool(write.lists)

    def of_kind(self, *kinds: Kind) -> Iterable[Operation]:
        return (operation for operation in self.operations if operation.kind in kinds)
