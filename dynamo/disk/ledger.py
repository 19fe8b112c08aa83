"""The ledger, which tracks a disk's value files and the size of each partition.

The ledger is stored in the database and updated in the same batch as the records. Scans don't
return its keys:

    0xff | b"released" | number      a file that is no longer referenced, but may still exist
    0xff | b"totals"                 `Totals`, with a checksum
    0xff | b"size" | partition       bytes of the partition's copies, 8 bytes big-endian
    0xff | b"unsynced" | number      a file that was not synced; the key of its record
    b"mscrubbed" | 0xff 0xff 0xff    `FORMAT`

A commit has three steps. After a crash between any two, the ledger says which files to delete:

    1. write and sync the new files      left over: the numbers from `next_file` on
    2. write and sync the batch          this is the commit
    3. delete the files it has released  left over: those marked as released

To delete a file can take milliseconds, so the third step deletes only a few. The others follow in
slices between commits.

A commit that need not be durable syncs nothing if all its files are new ephemeral copies, such as
the pieces of a shuffle. It marks them as *unsynced*. A power failure may then keep the reference
and lose the file, or its end. Such a record is absent, not corrupt: nothing durable is gone.

A database without totals is *upgraded* while it is in use: a walk over its records counts them, and
moves the large ones to files.

After a start, a node drops the records whose unsynced files are incomplete. Then it compares the
size of its files with the ledger, and scrubs at once if some are lost.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from itertools import chain, islice

import msgspec

from dynamo.disk import record
from dynamo.disk.contract import (
    COPIES,
    HINTS,
    RECORD_KEYS,
    ZSTD,
    Write,
    is_ephemeral_copy,
    is_large,
    partition_of,
)
from dynamo.disk.readable import Scan, readable
from dynamo.disk.value_files import MARK, Reference, ValueFiles, reference_in
from dynamo.errors import UNDECODABLE, CorruptData

OWN_KEYS = b"\xff"
TOTALS = OWN_KEYS + b"totals"
RELEASED = OWN_KEYS + b"released"
SIZE = OWN_KEYS + b"size"
UNSYNCED = OWN_KEYS + b"unsynced"
FORMAT_KEY = b"mscrubbed\xff\xff\xff"
FORMAT = b"this data has format 5, which needs a newer release of dynamo-mapreduce: upgrade it"
"""The format marker that the first commit writes under `FORMAT_KEY`.

It is worded as an error because earlier releases fail with it before they write anything: they
expect a different string, or a number, under that key. They must be kept out because their
collector would delete the chunks of files that have an index (`dynamo.files.index`).
"""
ZSTD_FORMAT = FORMAT.replace(b"5", b"6")
"""The format marker that is committed together with the disk key `ZSTD`."""
KNOWN_FORMATS = (FORMAT.replace(b"5", b"2"), FORMAT, ZSTD_FORMAT)
"""The format markers that this release opens. Formats 2 to 4 share one; format 1 has none."""

ENTRIES_BYTES = 64
"""The approximate overhead of a record in the engine and the index, beyond its key and value."""
SLICE_RECORDS = 1024
SLICE_BYTES = 2 << 20
"""One slice of an upgrade ends after this many records or bytes."""
SLICE_FILES = 16
"""The number of unreferenced value files that are deleted at a time."""
SLICE_UNSYNCED = 128
"""The number of unsynced value files that are checked at a time. The check blocks commits."""

Get = Callable[[bytes], bytes | None]


class Totals(msgspec.Struct, array_like=True):
    next_file: int = 0
    """The number of the next value file. All referenced files have lower numbers."""
    file_bytes: int = 0
    """The total size of the value files that the database refers to."""
    dead_bytes: int = 0
    """The size of the data that was replaced or deleted since the last compaction."""
    counted_to: bytes = b""
    """The disk key up to which an upgrade has counted partition sizes; `OWN_KEYS` when done."""


class Ledger:
    """The disk's value files and partition sizes as of the last commit.

    `get` and `scan` read the database directly, without following file references. The ledger is
    rebuilt if it is missing or corrupt, or if `recount` says that the database has lost records.
    """

    def __init__(self, get: Get, scan: Scan, files: ValueFiles, *, recount: bool) -> None:
        self.get = get
        self.files = files
        self._scan = scan
        self.totals = Totals()
        self.sizes: dict[int, int] = {}
        """Partition -> size of its copies, with their keys."""
        self.released_bytes = 0
        """The size of the files that have become unreferenced since the database was opened."""
        self.released: deque[int] = deque()
        """The numbers of the value files that are no longer referenced and await deletion."""
        self.deleted: list[int] = []
        """Deleted files whose `RELEASED` entries the next commit removes from the database."""
        with suppress(CorruptData):
            self.released.extend(int.from_bytes(k[-8:], "big") for k, _ in scan(RELEASED, SIZE))
        self.is_stored = not recount and self._load()
        """Whether the ledger is in the database. A rebuilt ledger is not, until it is committed."""
        self.is_recounted = recount
        self.has_format = False
        with suppress(CorruptData):
            self.has_format = get(FORMAT_KEY) in (FORMAT, ZSTD_FORMAT)
        orphans = [*files.numbers(self.totals.next_file)] if self.is_stored else self._rebuild()
        self.files_of_lost_records: list[int] = []
        """The unreferenced files after a recount. They may be the last copies, so they are kept."""
        if recount:
            self.files_of_lost_records = orphans
            orphans = []
        self.released.extendleft(orphans)
        self.totals.next_file = max(self.totals.next_file, max(self.released, default=-1) + 1)
        self.first_new_file = self.totals.next_file
        """Files with lower numbers were written before the database was opened."""
        self.delete_released(len(orphans) + SLICE_FILES)

    def _load(self) -> bool:
        try:
            sealed = self.get(TOTALS)
            if sealed is None:
                return False
            totals = msgspec.msgpack.decode(record.unseal(sealed), type=Totals)
            self.sizes = dict(self._stored_sizes())
            self.totals = totals
        except (CorruptData, *UNDECODABLE):
            return False
        return True

    def _stored_sizes(self) -> Iterator[tuple[int, int]]:
        for key, size in self._scan(SIZE, TOTALS):
            yield int.from_bytes(key[len(SIZE) :], "big"), int.from_bytes(size, "big")

    def _rebuild(self) -> list[int]:
        """Start a new ledger, and return the numbers of the files that no record refers to.

        The result is empty if some records can't be read, because they may refer to any file.
        """
        existing = set(self.files.numbers())
        self.totals.next_file = max(existing, default=-1) + 1
        with suppress(CorruptData):
            self.sizes = {partition: 0 for partition, _ in self._stored_sizes()}
        with suppress(CorruptData):
            if next(self._records(b""), None) is None:
                self.totals.counted_to = OWN_KEYS
            if existing or self.is_recounted:
                for reference in filter(None, (reference_in(v) for _, v in self._records(b""))):
                    existing.discard(reference.number)
                    self.totals.file_bytes += reference.size_bytes
                    self.totals.next_file = max(self.totals.next_file, reference.number + 1)
                return list(existing)
        return []

    def _records(self, first: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Scan the hints and copies from the disk key `first`, without following references."""
        ranges = (HINTS, COPIES)
        return chain.from_iterable(self._scan(max(start, first), stop) for start, stop in ranges)

    @property
    def is_upgrading(self) -> bool:
        return self.totals.counted_to != OWN_KEYS

    def is_unsynced(self, key: bytes, reference: Reference) -> bool:
        """Return whether the value file of `key` is known to have been written without fsync."""
        with suppress(CorruptData):
            return self.get(_unsynced_key(reference.number)) == key
        return False

    def may_have_lost(self, key: bytes, reference: Reference) -> bool:
        """Return whether a power failure could explain damage to the value file of `key`."""
        return reference.number < self.first_new_file and self.is_unsynced(key, reference)

    def drop_incomplete(self, first: int) -> tuple["Change", int | None]:
        """Check a slice of the unsynced value files, starting at file number `first`.

        Returns a change that deletes the records whose files are incomplete, and the number at
        which to continue, which is None when no files are left.
        """
        change = Change(self)
        following = None
        markers = readable(self._scan, _unsynced_key(first), _unsynced_key(self.first_new_file))
        for marker, key in islice(markers, SLICE_UNSYNCED):
            number = int.from_bytes(marker[len(UNSYNCED) :], "big")
            following = number + 1
            with suppress(CorruptData):
                reference = reference_in(self.get(key) or b"")
                if reference is None or reference.number != number:
                    # The marker is stale: older disks contain markers of deleted files.
                    change.writes.append(Write(marker, None))
                elif self.files.size(number) != reference.size_bytes:
                    change.replace(key, None)
        return change, following

    def change(self, writes: Iterable[Write], *, sync: bool = False) -> "Change":
        """Return the `Change` that applies `writes`, durably if `sync` is set."""
        change = Change(self, sync=sync)
        records: dict[bytes, bytes | None] = {}  # only the last write of each key is kept
        for write in writes:
            if write.key.startswith(RECORD_KEYS):
                records[write.key] = write.value
            else:
                change.writes.append(write)
                change.requires_zstd |= write.key == ZSTD
        for key, value in records.items():
            change.replace(key, value)
        return change

    def upgrade(self, *, move: bool) -> "Change":
        """Return the `Change` that adds the next slice of records to the partition sizes.

        With `move`, it also moves large, intact records to value files. Records that are not moved
        remain readable in the database.
        """
        change = Change(self)
        size_bytes = 0
        totals = change.totals
        try:
            for number, (key, stored) in enumerate(self._records(totals.counted_to)):
                if number == SLICE_RECORDS or size_bytes >= SLICE_BYTES:
                    return change
                if move and is_large(key, stored) and record.siblings_in(stored):
                    change.replace(key, stored)
                totals.counted_to = key + b"\x00"
                change.count(key, _size(key, stored))
                size_bytes += len(stored)
        except CorruptData:
            totals.counted_to = _next_partition(totals.counted_to)
        else:
            totals.counted_to = OWN_KEYS
        return change

    def accept(self, change: "Change") -> None:
        """Update the in-memory ledger after `change` has been committed."""
        self.is_stored |= change.changes_ledger
        self.has_format = True
        self.released_bytes += change.released_bytes
        self.totals = change.totals
        self.sizes.update(change.sizes)
        self.released.extend(change.released)
        self.deleted = []

    def delete_released(self, limit: int = SLICE_FILES) -> bool:
        """Delete up to `limit` unreferenced files. Return False if that fails; they stay queued."""
        numbers = list(islice(self.released, limit))
        try:
            self.files.delete(numbers)
        except OSError:
            return False
        self.deleted += [self.released.popleft() for _ in numbers]
        return True


class Change:
    """The file and database writes of one commit. Building a `Change` writes nothing."""

    def __init__(self, ledger: Ledger, *, sync: bool = False) -> None:
        self._ledger = ledger
        self._is_durable = sync
        self._ephemeral: dict[int, bytes] = {}
        """The disk key of each new ephemeral value file, by number. These files need no fsync."""
        self.writes: list[Write] = []
        self.requires_zstd = False
        self.files: dict[int, bytes] = {}
        """The contents of the new value files, by file number."""
        self.released: list[int] = []
        self.released_bytes = 0
        self.totals = msgspec.structs.replace(ledger.totals)
        self.sizes: dict[int, int] = {}
        """The new sizes of the partitions that change."""

    @property
    def must_sync(self) -> bool:
        """Whether the new files and the database batch must be synced.

        This can be necessary even if the writer didn't ask for it. A crash must never leave a
        reference to a deleted file, or a non-ephemeral record without its file.
        """
        return self._is_durable or bool(self.released) or len(self.files) > len(self._ephemeral)

    @property
    def changes_ledger(self) -> bool:
        """Whether this change alters the stored totals or partition sizes."""
        if self._ledger.is_recounted and not self._ledger.is_stored:
            return True
        return bool(self.sizes) or self.totals != self._ledger.totals

    def batch(self) -> list[Write]:
        """Return the database writes of this change, including the ledger's own updates."""
        ledger = self._ledger
        sizes = self.sizes
        accounts = []
        is_first = not ledger.is_stored and self.changes_ledger
        if self.requires_zstd or not ledger.has_format:
            accounts.append(Write(FORMAT_KEY, ZSTD_FORMAT if self.requires_zstd else FORMAT))
        if is_first:
            sizes = ledger.sizes | sizes
        if is_first or self.totals != ledger.totals:
            accounts.append(Write(TOTALS, record.seal(msgspec.msgpack.encode(self.totals))))
        for partition, size_bytes in sizes.items():
            accounts.append(
                Write(SIZE + partition.to_bytes(2, "big"), size_bytes.to_bytes(8, "big"))
            )
        for numbers, value in (self.released, b""), (ledger.deleted, None):
            accounts += [Write(RELEASED + number.to_bytes(8, "big"), value) for number in numbers]
        if not self.must_sync:
            accounts += [Write(_unsynced_key(n), key) for n, key in self._ephemeral.items()]
        return self.writes + accounts

    def replace(self, key: bytes, value: bytes | None) -> None:
        """Replace the record under `key` with `value`, or delete it if `value` is None."""
        try:
            old = self._ledger.get(key)
            is_new = old is None
        except CorruptData:
            old = None
            is_new = False
        if old is not None:
            reference = reference_in(old)
            if reference and self._is_already_stored(key, reference, value):
                return  # the same copy was sent again, so its file can be kept
            self._release(key, old, reference)
        if value is not None:
            self.count(key, len(key) + len(value))
            if is_large(key, value) or value.startswith(MARK):
                new = self._new_file(value)
                # Only a new key may skip the fsync, because a replaced record may be durable.
                if is_new and is_ephemeral_copy(key, new.outline):
                    self._ephemeral[new.number] = key
                value = new.encode()
        self.writes.append(Write(key, value))

    def count(self, key: bytes, size_bytes: int) -> None:
        """Add to the size of a copy's partition, unless an upgrade will count that copy."""
        if key < self.totals.counted_to and key.startswith(COPIES[0]):
            partition = partition_of(key)
            before = self.sizes.get(partition, self._ledger.sizes.get(partition, 0))
            self.sizes[partition] = max(before + size_bytes, 0)

    def _is_already_stored(self, key: bytes, reference: Reference, value: bytes | None) -> bool:
        """Return whether the referenced file already stores `value` as durably as required."""
        if value is None or not value.startswith(reference.checksum):
            return False
        if self._is_durable and self._ledger.is_unsynced(key, reference):
            return False
        return self._ledger.files.read(reference) == value

    def _release(self, key: bytes, old: bytes, reference: Reference | None) -> None:
        self.count(key, -_size(key, old))
        self.totals.dead_bytes += 2 * len(key) + len(old) + ENTRIES_BYTES
        if reference:
            if self._ledger.is_unsynced(key, reference):
                self.writes.append(Write(_unsynced_key(reference.number), None))
            self.released.append(reference.number)
            self.released_bytes += reference.size_bytes
            self.totals.file_bytes = max(self.totals.file_bytes - reference.size_bytes, 0)

    def _new_file(self, value: bytes) -> Reference:
        number = self.totals.next_file
        self.files[number] = value
        self.totals.next_file += 1
        self.totals.file_bytes += len(value)
        return Reference(number, len(value), value[:4], record.outline(value))


class Inventory:
    """Detects lost value files after a start, by comparing their total size with the ledger.

    Commits may continue meanwhile.
    Hash trees can't show that a file is lost, and the next scrub may be a week away.
    """

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._unseen_bytes = ledger.totals.file_bytes
        self._folders = ledger.files.folder_bytes(ledger.totals.next_file)

    def advance(self) -> bool:
        """Add up the file sizes in the next subfolder. Return False if no subfolder is left."""
        size_bytes = next(self._folders, None)
        self._unseen_bytes -= size_bytes or 0
        return size_bytes is not None

    @property
    def missing_bytes(self) -> int:
        """A lower bound on the lost bytes. Read it between commits, after the last `advance`."""
        return max(self._unseen_bytes - self._ledger.released_bytes, 0)


def _unsynced_key(number: int) -> bytes:
    return UNSYNCED + number.to_bytes(8, "big")


def _size(key: bytes, stored: bytes) -> int:
    reference = reference_in(stored)
    return len(key) + (reference.size_bytes if reference else len(stored))


def _next_partition(key: bytes) -> bytes:
    """Return the disk key where the next partition begins, to skip corrupt data after `key`."""
    if key < COPIES[0]:
        return COPIES[0]
    following = partition_of(key.ljust(3, b"\x00")) + 1
    return COPIES[0] + following.to_bytes(2, "big") if following < 1 << 16 else OWN_KEYS
