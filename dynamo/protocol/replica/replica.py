"""The node's own copies: read, merge and write them, and stage the results for the disk.

Actors. A dotted version vector needs actors that never use a count twice. A node's name is not safe
as an actor: after a restore from an old copy of its disk the node would repeat counts, and other
replicas would take its new writes for old ones (Riak lost acknowledged writes that way: riak_kv
issue 679). A name with a random number for each start is not enough either, because a copy can
leave a running node and come back to it. So each copy has its own actor,
`name-incarnation-number`. The node makes it when it first coordinates a write with a context, and
stores it with the copy. It makes a new one after the copy was dropped or the node has restarted.
Ephemeral writes have separate actors, marked in their names (see `dynamo.values.versions`); all
other blind writes have the same one, on all nodes (see `dynamo.values.contexts`).
"""

import math
from collections.abc import Callable, Iterable
from itertools import count

import msgspec

from dynamo.disk import record
from dynamo.disk.contract import copy_key
from dynamo.disk.record import Copy
from dynamo.errors import CorruptData, TooLarge
from dynamo.protocol.component import NodeContext
from dynamo.protocol.messages import (
    Envelope,
    ErrorReason,
    FetchCopies,
    FetchCopiesReply,
    Handlers,
    Item,
    Overtaker,
    Put,
    StoreCopies,
    StoreCopiesReply,
)
from dynamo.protocol.replica.acknowledgements import Acknowledgements
from dynamo.protocol.replica.bootstrap import Bootstrap
from dynamo.protocol.replica.expiry import Expiry
from dynamo.protocol.replica.tombstones import Tombstones
from dynamo.protocol.replica.trees import Trees
from dynamo.values import versions
from dynamo.values.contexts import BLIND, clock_count, clock_time, newest_blind
from dynamo.values.versions import Siblings

NO_COPY = Copy("", versions.EMPTY)
BATCH_BYTES = 4 << 20
"""Maximum size of the copies in one reply; a single copy may be larger."""

MERGED_BYTES = 56 << 20
"""Maximum size of all siblings of a key after the copies of all its owners are merged, so that the
key can still be sent (`dynamo.net.wire.REFUSED_BYTES`). Owners that can't reach each other don't
know the others' siblings, so each accepts puts only up to its share of this."""


class StagedWrite(msgspec.Struct, frozen=True):
    """What a node has written for one item of a put."""

    item: Item
    siblings: Siblings
    record: bytes
    """For the other replicas."""
    overtaker: Overtaker | None


class Replica:
    """One node's copies on its disk."""

    def __init__(
        self,
        node: NodeContext,
        trees: Trees,
        bootstrap: Bootstrap,
        tombstones: Tombstones,
        expiry: Expiry,
        acknowledgements: Acknowledgements,
    ) -> None:
        self._view = node.view
        self._staging = node.staging
        self._wall = node.wall
        self._reserved_keys = node.settings.reserved_keys
        self._trees = trees
        self._bootstrap = bootstrap
        self._tombstones = tombstones
        self._expiry = expiry
        self._acknowledgements = acknowledgements
        self._incarnation = f"{node.view.me}-{node.incarnation:x}-"
        self._actor_numbers = count(1)
        self.corrupt_reads = 0
        """Number of reads that found a corrupt copy."""
        self.on_corrupt: list[Callable[[str], None]] = []
        """Called with the key of a corrupt copy, each time one is read: see
        `dynamo.protocol.repair.corruption_repair`."""
        self.handlers: Handlers = {FetchCopies: self._on_fetch}

    def has_complete(self, key: str) -> bool:
        """False while this node bootstraps the key's partition."""
        return self._bootstrap.is_complete(self._view.partition_of(key))

    def obstacle(self, key: str) -> str:
        """Why this node does not have the key's partition completely."""
        return self._bootstrap.obstacle(self._view.partition_of(key))

    def read(self, key: str) -> Siblings | None:
        """This node's copy of `key`; None if it is corrupt, which is not the same as empty."""
        try:
            return self._load(key).siblings
        except CorruptData:
            return None

    def read_outline(self, key: str) -> Siblings | None:
        """As `read`, but large values may be b"", and are not read."""
        try:
            return self._decoded(key, self._staging.outline).siblings
        except CorruptData:
            return None

    def read_first(self, keys: Iterable[str]) -> tuple[Siblings, ...] | None:
        """The copies of the first of `keys`: as many as fit one reply, and none from a corrupt copy
        on. None if the first copy is corrupt."""
        copies: list[Siblings] = []
        size_bytes = 0
        for key in keys:
            copy = self.read(key)
            if copy is None:
                break
            size_bytes += versions.values_bytes(copy)
            if copies and size_bytes > BATCH_BYTES:
                break
            copies.append(copy)
        return tuple(copies) or None

    def write(self, put: Put) -> list[StagedWrite]:
        """Coordinate a put: give each write its dot, and stage the results.

        An overtaken item of a first try is not written, so its writer can give it a later time.

        Raises `CorruptData` if a local copy is corrupt, and `TooLarge` if siblings would become too
        large to send. Then nothing has changed.
        """
        items = {item.key: item for item in put.items}.values()
        before = [self._load(item.key, _blind_count(item, put)) for item in items]
        overtakers = [self._overtaker(copy, item, put) for copy, item in zip(before, items)]
        after = [
            copy if newer and put.first_try else self._updated(copy, item, put)
            for copy, item, newer in zip(before, items, overtakers)
        ]
        written = []
        for item, old, new, newer in zip(items, before, after, overtakers):
            sent = record.of_siblings(new.siblings)
            stored = record.encode(new) if new.actor else sent
            self._stage(item.key, new, put.durable, old.siblings, stored)
            self._acknowledgements.add(item.key, 0, had=versions.newest_write(old.siblings))
            written.append(StagedWrite(item, new.siblings, sent, newer))
        return written

    def acknowledge(self, put: Put) -> None:
        """The coordinator is about to tell the client that `put` is stored."""
        write = clock_count(None, put.written_at)
        for item in put.items:
            self._acknowledgements.add(item.key, write, had=write)

    def _overtaker(self, copy: Copy, item: Item, put: Put) -> Overtaker | None:
        if copy is NO_COPY and not item.context:
            return None
        newer = versions.overtakers(copy.siblings, item.context, item.value, put.written_at)
        return self._report(item.key, newer, put.written_at) if newer else None

    def _report(self, key: str, newer: list[int], put_at: float) -> Overtaker:
        after = min(clock_count(None, put_at), min(newer) - 1)  # also within one microsecond
        age_s = self._acknowledgements.age_s(key, after)
        return Overtaker(key, clock_time(max(newer)), age_s, self._view.me)

    def _updated(self, copy: Copy, item: Item, put: Put) -> Copy:
        if item.dot and versions.seen(copy.siblings.context, item.dot):
            return copy
        ephemeral = put.ephemeral or _deletes_only_ephemeral(copy.siblings, item)
        shares_actor = item.context is None and not ephemeral
        actor = "" if shares_actor else self._actor_for(copy, ephemeral)
        siblings = versions.update(
            copy.siblings, item.context, actor, item.value, put.written_at, put.expires_at
        )
        if len(siblings.versions) > 1:
            self._check_size(siblings, copy.siblings, item, put.n)
        return Copy(actor or copy.actor, siblings)

    def _actor_for(self, copy: Copy, ephemeral: bool) -> str:
        """The actor of a write to `copy`: its own one, or a new one."""
        actor = copy.actor
        same_kind = actor.endswith(versions.EPHEMERAL) == ephemeral
        if same_kind and actor.startswith(self._incarnation):
            return actor
        mark = versions.EPHEMERAL if ephemeral else ""
        return f"{self._incarnation}{next(self._actor_numbers):x}{mark}"

    def _check_size(self, siblings: Siblings, before: Siblings, item: Item, n: int) -> None:
        """Raise `TooLarge` if a write makes the siblings grow beyond this owner's share."""
        size_bytes = versions.values_bytes(siblings)
        limit_bytes = MERGED_BYTES // max(n, self._view.table.n)
        if size_bytes > max(limit_bytes, versions.values_bytes(before), len(item.value or b"")):
            raise TooLarge("siblings", size_bytes, limit_bytes)

    def merge(
        self, key: str, siblings: Siblings, durable: bool, stored: bytes | None = None
    ) -> Siblings | None:
        """Merge another replica's copy into the local one. `stored` is its record, if it was sent.

        Does nothing if the copy is ephemeral and expired, so that this node may have dropped it, or
        if this node is not a member. Returns the local copy that it was merged with, if any,
        perhaps without its values. Raises `CorruptData` if the local copy is corrupt.
        """
        if (
            versions.droppable_at(siblings) <= self._wall()
            or self._view.me not in self._view.members
        ):
            return None
        copy = self._load(key, newest_blind(siblings.context))
        received = siblings
        had = 0 if copy is NO_COPY else versions.newest_write(copy.siblings)
        self._acknowledgements.add(key, versions.newest_write(received), had)
        if copy is NO_COPY:
            self._stage(key, Copy("", received), durable, stored=stored)
            return None
        siblings = versions.reconcile([copy.siblings, received])
        # An equal local copy may lack its fsync, so a durable write is always staged.
        if durable or siblings != copy.siblings:
            self._stage(key, Copy(copy.actor, siblings), durable, copy.siblings)
        return copy.siblings

    def has_room_for(self, key: str, siblings: Siblings) -> bool:
        """False if the disk is full, and merging `siblings` would add a value to it."""
        if not self._staging.full or key in self._reserved_keys:
            return True
        context = (self.read_outline(key) or versions.EMPTY).context
        return all(v.value is None or versions.knows(context, v) for v in siblings.versions)

    def replace_corrupt(self, key: str, siblings: Siblings) -> None:
        """Replace a corrupt copy by `siblings`, the merged copy of the other replicas."""
        if not self.is_corrupt(key):
            self.merge(key, siblings, durable=True)
        elif siblings.context and versions.droppable_at(siblings) > self._wall():
            self._tombstones.remove(self._view.partition_of(key), key)
            self._stage(key, Copy("", siblings), durable=True)
        else:
            self.drop(key)

    def drop(self, key: str) -> None:
        """Delete a copy. This is not synced, so a crash may bring it back."""
        partition = self._view.partition_of(key)
        self._staging.delete(copy_key(partition, key))
        self._trees.remove(partition, key)
        self._tombstones.remove(partition, key)

    def on_store(self, envelope: Envelope) -> Iterable[Envelope]:
        """Handle `StoreCopies` without a hint. A copy that is refused, because the local one is
        corrupt or the disk is full, does not keep the others from being merged."""
        request: StoreCopies = envelope.message  # type: ignore[assignment]
        overtakers: list[Overtaker] = []
        corrupt = full = False
        for key, stored in request.copies:
            try:
                siblings = record.decode(stored).siblings
                if not self.has_room_for(key, siblings):
                    full = True
                    continue
                local = self.merge(key, siblings, request.durable, stored)
            except CorruptData:
                corrupt = True
                continue
            if local and request.written_at:
                newer = versions.overtakers_of_received(
                    local, siblings, request.written_at, request.blind
                )
                if newer:
                    overtakers.append(self._report(key, newer, request.written_at))
        if full:
            return envelope.refuse(ErrorReason.READ_ONLY, self._staging.full)
        if corrupt:
            return envelope.refuse(ErrorReason.CORRUPT)
        return [envelope.reply(StoreCopiesReply(request.id, overtakers=tuple(overtakers)))]

    def _on_fetch(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        request: FetchCopies = envelope.message  # type: ignore[assignment]
        if not (request.even_if_incomplete or all(map(self.has_complete, request.keys[:1]))):
            return envelope.refuse(ErrorReason.BOOTSTRAPPING, self.obstacle(request.keys[0]))
        siblings = self.read_first(request.keys)
        if siblings is None:  # an empty copy would count in the quorum and could hide a write
            return envelope.refuse(ErrorReason.CORRUPT)
        return [envelope.reply(FetchCopiesReply(request.id, siblings))]

    def _load(self, key: str, blind_count: int = 0) -> Copy:
        """The copy of `key`. If a blind write with `blind_count` is about to replace all of it, its
        large values are not read: to delete a file takes no reading of it."""
        if blind_count:
            copy = self._decoded(key, self._staging.outline)
            if copy is NO_COPY or _needs_no_values(copy.siblings, blind_count):
                return copy
        return self._decoded(key, self._staging.get)

    def _decoded(self, key: str, read: Callable[[bytes], bytes | None]) -> Copy:
        try:
            stored = read(copy_key(self._view.partition_of(key), key))
            return NO_COPY if stored is None else record.decode(stored)
        except CorruptData:
            self.report_corrupt(key)
            raise

    def report_corrupt(self, key: str) -> None:
        """A read has found that the copy of `key` is corrupt."""
        self.corrupt_reads += 1
        for callback in self.on_corrupt:
            callback(key)

    def is_corrupt(self, key: str) -> bool:
        """Read the copy again, without reporting it."""
        try:
            stored = self._staging.get(copy_key(self._view.partition_of(key), key))
            if stored is not None:
                record.decode(stored)
        except CorruptData:
            return True
        return False

    def _stage(
        self,
        key: str,
        copy: Copy,
        durable: bool,
        before: Siblings = versions.EMPTY,
        stored: bytes | None = None,
    ) -> None:
        """Stage a copy with its index entries. `stored` is its record, if that is known."""
        if not copy.siblings.context:  # an ephemeral put that had expired when it arrived
            self.drop(key)
            return
        partition = self._view.partition_of(key)
        stored = stored or record.encode(copy)
        self._staging.put(copy_key(partition, key), stored, durable=durable)
        self._trees.add(partition, key, copy.siblings, durable=durable)
        self._tombstones.enter(partition, key, copy.siblings, before)
        droppable_at = versions.droppable_at(copy.siblings)
        if droppable_at != math.inf:
            self._expiry.note(droppable_at, partition, key)


def _deletes_only_ephemeral(siblings: Siblings, item: Item) -> bool:
    """True if `item` deletes only ephemeral data, all of which is in `siblings`. Its tombstone can
    then be dropped when that data would have been."""
    if item.value is not None or not versions.is_ephemeral(siblings):
        return False
    return versions.join([siblings.context, item.context or {}]) == siblings.context


def _blind_count(item: Item, put: Put) -> int:
    """The `clock_count` of a blind write; 0 for one with a context."""
    return clock_count(item.value, put.written_at) if item.context is None else 0


def _needs_no_values(outline: Siblings, blind_count: int) -> bool:
    """True if `outline` lacks no value that is needed to apply a blind write. Other versions than
    blind ones are recognized by their values."""
    if all(version.value != b"" for version in outline.versions):
        return True
    is_blind = all(version.dot.actor.startswith(BLIND) for version in outline.versions)
    return is_blind and newest_blind(outline.context) < blind_count
