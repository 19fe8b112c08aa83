"""Builds this node's page of a listing, for `dynamo.protocol.requests.listing` to merge.

Keys are sorted on disk within each partition, so a page merges one scan per partition. To
keep the cost proportional to the result, tombstones are filtered out before the merge, and
the scans skip the rest of a group after its first key. A page of a single partition needs no
merge; see `dynamo.protocol.requests.scan`.
"""

import heapq
from collections.abc import Iterable, Iterator, Sequence

from dynamo.disk import record
from dynamo.disk.contract import copy_key, key_of_copy
from dynamo.disk.record import VersionView
from dynamo.errors import CorruptData
from dynamo.protocol.component import NodeContext
from dynamo.protocol.messages import (
    Envelope,
    ErrorReason,
    Handlers,
    ListCopies,
    ListCopiesReply,
    ListedCopy,
    OutlineCopies,
    OutlineCopiesReply,
)
from dynamo.protocol.replica.bootstrap import Bootstrap
from dynamo.protocol.replica.replica import Replica
from dynamo.values.groups import group_of
from dynamo.values.versions import Siblings

TOMBSTONES_IN_A_STRIDE = 16
"""How many tombstones a partition's scan skips (a *stride*) before it yields to the merge.

This keeps one scan from running far ahead of the others.
"""
STRIDES_IN_A_PAGE = 1000
"""A page ends after this many strides of tombstones, because building it blocks the node."""
PAGE_BYTES = 1 << 20
"""A page of one partition ends when its keys and values have this size."""
BEYOND = b"\xff"
"""A suffix that sorts after every key with a given prefix, because UTF-8 never uses 0xFF."""

Row = tuple[bytes, Sequence[VersionView]]
"""A UTF-8 key and its copy's versions. A row without versions stands for skipped tombstones."""
Head = tuple[bytes, int, Sequence[VersionView], Iterator[Row]]
"""The next row of a partition: its key, the partition, its versions, and the rest of the scan."""


class Pages:
    """Answers `ListCopies` and `OutlineCopies` requests from the local disk.

    A partition that is bootstrapping or contains a corrupt copy is a *gap*. The reply lists the
    gaps, because their keys may be missing.
    """

    def __init__(self, node: NodeContext, replica: Replica, bootstrap: Bootstrap) -> None:
        self._view = node.view
        self._disk = node.staging.disk
        self._summarize = node.settings.summarize
        self._replica = replica
        self._bootstrap = bootstrap
        self._gaps: set[int] = set()
        """The partitions whose keys may be missing from the reply being built."""
        self.handlers: Handlers = dict.fromkeys((ListCopies, OutlineCopies), self._on_request)

    def answer(
        self, request: ListCopies | OutlineCopies
    ) -> ListCopiesReply | OutlineCopiesReply | None:
        """Return the reply to `request`, or None if the disk can't be read."""
        if isinstance(request, ListCopies) and request.partition is not None:
            return self.with_values(request, request.partition)[0]
        self._gaps = set(self._bootstrap.incomplete)
        if isinstance(request, OutlineCopies):
            outlines = self._outlines(request.keys)
            return OutlineCopiesReply(request.id, outlines, *self._coverage())
        try:
            copies, end = self._page(request)
        except CorruptData:
            self._replica.corrupt_reads += 1
            return None
        return ListCopiesReply(request.id, copies, end, *self._coverage())

    def with_values(
        self, request: ListCopies, partition: int
    ) -> tuple[ListCopiesReply | None, Sequence[bytes]]:
        """Return a page of one partition, and the value of each copy in it.

        A value is b"" if it is large or has siblings. The page is None if the disk can't be read.
        """
        epoch = self._view.ring.epoch
        if obstacle := self._obstacle(partition):
            return ListCopiesReply(request.id, (), "", epoch, (partition,), obstacle), ()
        self._gaps = set()
        try:
            copies, values, end = self._partition_page(request, partition)
        except CorruptData:
            self._replica.corrupt_reads += 1
            return None, ()
        obstacle = f"{self._view.me} has a corrupt copy" if self._gaps else ""
        return ListCopiesReply(request.id, copies, end, epoch, tuple(self._gaps), obstacle), values

    def _obstacle(self, partition: int) -> str:
        """Return why this node can't list `partition`, or "" if it can."""
        if partition not in self._view.local_partitions:
            return f"{self._view.me} does not own the partition"
        return "" if self._bootstrap.is_complete(partition) else self._bootstrap.obstacle(partition)

    def _on_request(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        reply = self.answer(envelope.message)  # type: ignore[arg-type]
        return envelope.refuse(ErrorReason.CORRUPT) if reply is None else [envelope.reply(reply)]

    def _coverage(self) -> tuple[int, tuple[int, ...], str]:
        """Return the ring's epoch, the partitions whose keys may be missing, and the reason."""
        bootstrap = self._bootstrap
        obstacle = ""
        if bootstrap.incomplete:
            obstacle = bootstrap.obstacle(min(bootstrap.unknown or bootstrap.incomplete))
        elif self._gaps:
            obstacle = f"{self._view.me} has a corrupt copy"
        return self._view.ring.epoch, tuple(sorted(self._gaps)), obstacle

    def _outlines(self, keys: Iterable[str]) -> dict[str, Siblings]:
        outlines = {}
        for key in filter(self._replica.has_complete, keys):
            if (copy := self._replica.read_outline(key)) is None:
                self._gaps.add(self._view.partition_of(key))
            else:
                outlines[key] = record.without_values(copy)
        return outlines

    def _page(self, request: ListCopies) -> tuple[tuple[ListedCopy, ...], str]:
        """Return the page's copies, and the key at which it was cut off ("" if it was not)."""
        prefix = request.prefix
        delimiter = request.delimiter
        start, stop = _bounds(request)
        heads: list[Head] = []
        for partition in range(self._view.partitions):
            if partition not in self._gaps:
                _push(heads, partition, self._rows(partition, start, stop))
        copies: list[ListedCopy] = []
        key = ""
        strides = 0
        while heads and len(copies) < request.limit and strides < STRIDES_IN_A_PAGE:
            encoded, partition, versions, rows = heads[0]
            key = encoded.decode()
            if not versions:
                strides += 1
            elif group := delimiter and group_of(key, prefix, delimiter):
                copies.append(self._listed(key, versions, ""))
                self._skip_to(heads, group.encode() + BEYOND, stop)
                continue
            else:
                copies.append(self._listed(key, versions, request.summary))
            heapq.heappop(heads)
            _push(heads, partition, rows)
        return tuple(copies), key if heads else ""

    def _skip_to(self, heads: list[Head], start: bytes, stop: bytes) -> None:
        """Advance the scan of each partition past a group, which ends before `start`.

        A group whose keys are in few partitions is probably small. Then one step is tried first,
        because it is much cheaper than a new scan.
        """
        behind = _pop_before(heads, start)
        if len(behind) <= self._view.partitions // 4:
            for _, partition, _, rows in behind:
                _push(heads, partition, rows)
            behind = _pop_before(heads, start)
        for _, partition, _, _ in behind:
            _push(heads, partition, self._rows(partition, start, stop))

    def _partition_page(
        self, request: ListCopies, partition: int
    ) -> tuple[tuple[ListedCopy, ...], list[bytes], str]:
        """Return the copies, the values and the cut-off key for a page of one partition.

        Owners with equal copies end their pages at the same key.
        """
        copies: list[ListedCopy] = []
        values: list[bytes] = []
        strides = 0
        size_bytes = 0
        limit = request.limit
        for encoded, versions in self._rows(partition, *_bounds(request)):
            key = encoded.decode()
            if versions:
                copies.append(self._listed(key, versions, ""))
                value = versions[0].value if len(versions) == 1 else None
                values.append(value.tobytes() if value else b"")
                size_bytes += len(encoded) + len(values[-1])
            else:
                strides += 1
            if len(copies) >= limit or size_bytes >= PAGE_BYTES or strides >= STRIDES_IN_A_PAGE:
                return tuple(copies), values, key
        return tuple(copies), values, ""

    def _rows(self, partition: int, start: bytes, stop: bytes) -> Iterator[Row]:
        """Yield a partition's copies that contain a value, expired or not.

        After every `TOMBSTONES_IN_A_STRIDE` tombstones, yield a row without versions.
        """
        first = copy_key(partition, "")
        tombstones = 0
        for disk_key, stored in self._disk.outlines(first + start, first + stop):
            try:
                versions = () if record.is_surely_deleted(stored) else record.view(stored)
            except CorruptData:
                self._gaps.add(partition)
                self._replica.report_corrupt(key_of_copy(disk_key))
                continue
            for version in versions:
                if version.value is not None:
                    yield disk_key[len(first) :], versions
                    break
            else:
                tombstones += 1
                if tombstones % TOMBSTONES_IN_A_STRIDE == 0:
                    yield disk_key[len(first) :], ()

    def _listed(self, key: str, versions: Sequence[VersionView], kind: str) -> ListedCopy:
        """Return the page entry for a key.

        A key with siblings has no summary, because its newest live value may change over time.
        """
        if len(versions) == 1:
            (only,) = versions
            summary = self._summarize(kind, key, only.value) if kind and only.value else b""
            return ListedCopy(key, bytes(only.dot), only.expires_at, summary)
        expiries = [version.expires_at for version in versions if version.value is not None]
        dots = b"".join([version.dot for version in versions])
        return ListedCopy(key, dots, max(expiries) if all(expiries) else 0.0)


def _bounds(request: ListCopies) -> tuple[bytes, bytes]:
    """Return the start (inclusive) and stop (exclusive) of the requested key range."""
    prefix = request.prefix.encode()
    return max(prefix, request.after.encode() + b"\0"), prefix + BEYOND


def _pop_before(heads: list[Head], key: bytes) -> list[Head]:
    popped = []
    while heads and heads[0][0] < key:
        popped.append(heapq.heappop(heads))
    return popped


def _push(heads: list[Head], partition: int, rows: Iterator[Row]) -> None:
    if row := next(rows, None):
        heapq.heappush(heads, (row[0], partition, row[1], rows))
