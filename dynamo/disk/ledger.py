"""The accounts of a disk: which files its database names, and how large each partition is.

They are in the database, and change in the same batch as the records. Scans don't return them.

    0xff | b"released" | number      a file that is no longer named, and may still exist
    0xff | b"totals"                 `Totals`, with a checksum
    0xff | b"size" | partition       bytes of the partition's copies, 8 bytes big-endian
    0xff | b"unsynced" | number      a file that was not synced; the key of its record
    b"mscrubbed" | 0xff 0xff 0xff    `FORMAT`

A commit has three steps. After a crash between any two, the accounts say which files to delete:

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
size of its files with the accounts, and scrubs at once if some are lost.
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
    LARGE_BYTES,
    RECORD_KEYS,
    Write,
    is_ephemeral_copy,
    partition_of,
    until_corrupt,
)
from dynamo.disk.value_files import MARK, Reference, ValueFiles, reference_in
from dynamo.errors import UNDECODABLE, CorruptData

OWN_KEYS = b"\xff"
TOTALS = OWN_KEYS + b"totals"
RELEASED = OWN_KEYS + b"released"
SIZE = OWN_KEYS + b"size"
UNSYNCED = OWN_KEYS + b"unsynced"
FORMAT_KEY = b"mscrubbed\xff\xff\xff"
FORMAT = b"this data has format 5, which needs a newer release of dynamo-mapreduce: upgrade it"
"""Earlier releases end with this text before they write anything: they know another one, or read a
number from this key. Their collector would delete the chunks of files that have an index
(`dynamo.files.index`). The first commit writes it."""
KNOWN_FORMATS = (FORMAT.replace(b"5", b"2"), FORMAT)
"""Format 1 has no such key, and formats 2 to 4 have the same text."""

ENTRIES_BYTES = 64
"""About what the engine and the index store for a record, besides its key and its value."""
SLICE_RECORDS = 1024
SLICE_BYTES = 2 << 20
"""One slice of an upgrade ends after this many records or bytes."""
SLICE_FILES = 16
"""Files deleted at a time."""
SLICE_UNSYNCED = 128
"""Unsynced files checked at a time, while commits wait."""

Get = Callable[[bytes], bytes | None]
Scan = Callable[[bytes, bytes], Iterator[tuple[bytes, bytes]]]


class Totals(msgspec.Struct, array_like=True):
    next_file: int = 0
    """No reference has this number or a higher one."""
    file_bytes: int = 0
    """Size of all files that are named."""
    dead_bytes: int = 0
    """What was replaced or deleted in the database since `Compaction` last ran."""
    counted_to: bytes = b""
    """The sizes include the records before this key; `OWN_KEYS` unless it is being upgraded."""


class Ledger:
    """The accounts as of the last commit. `get` and `scan` read the database as it is.

    With `recount`, or if they are missing or corrupt, the accounts begin anew.
    """

    def __init__(self, get: Get, scan: Scan, files: ValueFiles, *, recount: bool) -> None:
        self.get = get
        self.files = files
        self._scan = scan
        self.totals = Totals()
        self.sizes: dict[int, int] = {}
        """Partition -> size of its copies, with their keys."""
        self.released_bytes = 0
        """Size of the files that were released since the database was opened."""
        self.released: deque[int] = deque()
        """Files to delete."""
        self.deleted: list[int] = []
        """Files that are deleted, but still marked as released."""
        with suppress(CorruptData):
            self.released.extend(int.from_bytes(k[-8:], "big") for k, _ in scan(RELEASED, SIZE))
        self.is_stored = not recount and self._load()
        """False until the first commit of new accounts."""
        self.has_format = False
        with suppress(CorruptData):
            self.has_format = get(FORMAT_KEY) == FORMAT
        unnamed = [*files.numbers(self.totals.next_file)] if self.is_stored else self._begin_anew()
        self.released.extendleft(unnamed)
        self.totals.next_file = max(self.totals.next_file, max(self.released, default=-1) + 1)
        self.first_new_file = self.totals.next_file
        """Files with lower numbers were written before the database was opened."""
        self.delete_released(len(unnamed) + SLICE_FILES)

    def _load(self) -> bool:
        try:
            sealed = self.get(TOTALS)
            if sealed is None:
                return False
            totals = msgspec.msgpack.decode(record.unseal(sealed), type=Totals)
            self.totals, self.sizes = totals, dict(self._stored_sizes())
        except (CorruptData, *UNDECODABLE):
            return False
        return True

    def _stored_sizes(self) -> Iterator[tuple[int, int]]:
        for key, size in self._scan(SIZE, TOTALS):
            yield int.from_bytes(key[len(SIZE) :], "big"), int.from_bytes(size, "big")

    def _begin_anew(self) -> list[int]:
        """Returns the files that no reference names; none if some references can't be read."""
        existing = set(self.files.numbers())
        self.totals.next_file = max(existing, default=-1) + 1
        with suppress(CorruptData):
            self.sizes = {partition: 0 for partition, _ in self._stored_sizes()}
        with suppress(CorruptData):
            if next(self._records(b""), None) is None:
                self.totals.counted_to = OWN_KEYS
            if existing:
                for reference in filter(None, (reference_in(v) for _, v in self._records(b""))):
                    existing.discard(reference.number)
                    self.totals.file_bytes += reference.size_bytes
                    self.totals.next_file = max(self.totals.next_file, reference.number + 1)
                return list(existing)
        return []

    def _records(self, first: bytes) -> Iterator[tuple[bytes, bytes]]:
        """The hints and copies from the key `first` on, as the database has them."""
        ranges = (HINTS, COPIES)
        return chain.from_iterable(self._scan(max(start, first), stop) for start, stop in ranges)

    @property
    def is_upgrading(self) -> bool:
        return self.totals.counted_to != OWN_KEYS

    def is_unsynced(self, key: bytes, reference: Reference) -> bool:
        """True if the file of the record of `key` is known to be unsynced."""
        with suppress(CorruptData):
            return self.get(_unsynced_key(reference.number)) == key
        return False

    def may_have_lost(self, key: bytes, reference: Reference) -> bool:
        """True if a power failure can explain damage to the file of the record of `key`."""
        return reference.number < self.first_new_file and self.is_unsynced(key, reference)

    def drop_incomplete(self, first: int) -> tuple["Change", int | None]:
        """Check a slice of the unsynced files from the number `first` on. Returns the change that
        drops the incomplete ones, and where the next slice begins; None after the last."""
        change = Change(self)
        following = None
        marks = self._scan(_unsynced_key(first), _unsynced_key(self.first_new_file))
        for mark, key in islice(until_corrupt(marks), SLICE_UNSYNCED):
            number = int.from_bytes(mark[len(UNSYNCED) :], "big")
            following = number + 1
            with suppress(CorruptData):
                reference = reference_in(self.get(key) or b"")
                if reference is None or reference.number != number:
                    change.writes.append(Write(mark, None))  # release 0.2.0 has deleted the file
                elif self.files.size(number) != reference.size_bytes:
                    change.replace(key, None)
        return change, following

    def change(self, writes: Iterable[Write], *, sync: bool = False) -> "Change":
        """The change that applies `writes`, with `sync` durably."""
        change = Change(self, sync=sync)
        records: dict[bytes, bytes | None] = {}  # of several writes of a key the last counts
        for write in writes:
            if write.key.startswith(RECORD_KEYS):
                records[write.key] = write.value
            else:
                change.writes.append(write)
        for key, value in records.items():
            change.replace(key, value)
        return change

    def upgrade(self, *, move: bool) -> "Change":
        """The change that counts the next slice of records. With `move` it also moves the large,
        intact ones to files; the others stay in the database, where they can be read as well."""
        change = Change(self)
        size_bytes = 0
        totals = change.totals
        try:
            for number, (key, stored) in enumerate(self._records(totals.counted_to)):
                if number == SLICE_RECORDS or size_bytes >= SLICE_BYTES:
                    return change
                if move and len(stored) >= LARGE_BYTES and record.siblings_in(stored):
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
        """The batch of `change` has been committed."""
        self.is_stored |= change.is_accounted
        self.has_format = True
        self.released_bytes += change.released_bytes
        self.totals = change.totals
        self.sizes.update(change.sizes)
        self.released.extend(change.released)
        self.deleted = []

    def delete_released(self, limit: int = SLICE_FILES) -> bool:
        """The third step of a commit. False if it has failed; the next call tries again."""
        numbers = list(islice(self.released, limit))
        try:
            self.files.delete(numbers)
        except OSError:
            return False
        self.deleted += [self.released.popleft() for _ in numbers]
        return True


class Change:
    """One commit, divided between the files and the database. Making it changes nothing."""

    def __init__(self, ledger: Ledger, *, sync: bool = False) -> None:
        self._ledger = ledger
        self._is_durable = sync
        self._ephemeral: dict[int, bytes] = {}
        """The new files that need no sync, each with its key."""
        self.writes: list[Write] = []
        self.files: dict[int, bytes] = {}
        """The new files by number."""
        self.released: list[int] = []
        self.released_bytes = 0
        self.totals = msgspec.structs.replace(ledger.totals)
        self.sizes: dict[int, int] = {}
        """The new sizes of the partitions that change."""

    @property
    def must_sync(self) -> bool:
        """True if the files and the batch must be synced, also when the writer does not ask for it:
        a lasting record must not lack its file, nor a file be deleted before its reference."""
        return self._is_durable or bool(self.released) or len(self.files) > len(self._ephemeral)

    @property
    def is_accounted(self) -> bool:
        """True if the accounts change."""
        return bool(self.sizes) or self.totals != self._ledger.totals

    def batch(self) -> list[Write]:
        """What to write to the database."""
        ledger = self._ledger
        sizes = self.sizes
        accounts = []
        is_first = not ledger.is_stored and self.is_accounted
        if not ledger.has_format:
            accounts.append(Write(FORMAT_KEY, FORMAT))
        if is_first:
            sizes = ledger.sizes | sizes
        if is_first or self.totals != ledger.totals:
            accounts.append(Write(TOTALS, record.seal(msgspec.msgpack.encode(self.totals))))
        for partition, size_bytes in sizes.items():
            accounts.append(
                Write(SIZE + partition.to_bytes(2, "big"), size_bytes.to_bytes(8, "big"))
            )
        for numbers, mark in (self.released, b""), (ledger.deleted, None):
            accounts += [Write(RELEASED + number.to_bytes(8, "big"), mark) for number in numbers]
        if not self.must_sync:
            accounts += [Write(_unsynced_key(n), key) for n, key in self._ephemeral.items()]
        return self.writes + accounts

    def replace(self, key: bytes, value: bytes | None) -> None:
        """Give `key` another record, or none."""
        try:
            old = self._ledger.get(key)
            is_new = old is None
        except CorruptData:
            old = None
            is_new = False
        if old is not None:
            reference = reference_in(old)
            if reference and self._has(key, reference, value):
                return  # a copy that was sent again
            self._release(key, old, reference)
        if value is not None:
            self.count(key, len(key) + len(value))
            if len(value) >= LARGE_BYTES or value.startswith(MARK):
                new = self._new_file(value)
                if is_new and is_ephemeral_copy(key, new.outline):  # an old one may be durable
                    self._ephemeral[new.number] = key
                value = new.encode()
        self.writes.append(Write(key, value))

    def count(self, key: bytes, size_bytes: int) -> None:
        """Add to the size of a copy's partition, unless an upgrade will count that copy."""
        if key < self.totals.counted_to and key.startswith(COPIES[0]):
            partition = partition_of(key)
            before = self.sizes.get(partition, self._ledger.sizes.get(partition, 0))
            self.sizes[partition] = max(before + size_bytes, 0)

    def _has(self, key: bytes, reference: Reference, value: bytes | None) -> bool:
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
    """Compares the files that existed at a start with the totals, while commits continue.

    Hash trees can't show that a file is lost, and the next scrub may be a week away.
    """

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._unseen_bytes = ledger.totals.file_bytes
        self._folders = ledger.files.folder_bytes(ledger.totals.next_file)

    def advance(self) -> bool:
        """Look into the next folder; False if none is left."""
        size_bytes = next(self._folders, None)
        self._unseen_bytes -= size_bytes or 0
        return size_bytes is not None

    @property
    def missing_bytes(self) -> int:
        """At the end: at least this much is lost. Ask between two commits."""
        return max(self._unseen_bytes - self._ledger.released_bytes, 0)


def _unsynced_key(number: int) -> bytes:
    return UNSYNCED + number.to_bytes(8, "big")


def _size(key: bytes, stored: bytes) -> int:
    reference = reference_in(stored)
    return len(key) + (reference.size_bytes if reference else len(stored))


def _next_partition(key: bytes) -> bytes:
    """Where a walk continues that can't read what follows `key`."""
    if key < COPIES[0]:
        return COPIES[0]
    following = partition_of(key.ljust(3, b"\x00")) + 1
    return COPIES[0] + following.to_bytes(2, "big") if following < 1 << 16 else OWN_KEYS
