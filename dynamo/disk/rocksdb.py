"""A `Disk` in RocksDB. Only this module uses rocksdict.

rocksdict holds Python's global lock during a write, but not while it syncs the log. So a commit is
a write that waits neither for the disk nor for compaction, and then a sync, during which the node's
other thread continues to serve.
"""

import contextlib
import time
from collections.abc import Iterator, Sequence
from weakref import WeakSet

import rocksdict
from rocksdict import DBRecoveryMode, Rdict, WriteBatch

from dynamo.disk.contract import Write
from dynamo.disk.local import WRITE_BUFFER_BYTES, EngineCorrupt, EngineError, LocalDisk

RETRY_S = 0.002
"""Interval between attempts to write while RocksDB rejects writes because it must compact first."""
STALL_TIMEOUT_S = 60.0


class RocksDisk(LocalDisk):
    engine = "rocksdb"
    title = "RocksDB"

    def _get(self, key: bytes) -> bytes | None:
        try:
            value: bytes | None = self._db.get(key)
        except Exception as error:  # rocksdict has no class of its own for RocksDB's errors
            raise self._unreadable(str(error)) from error
        return value

    def _scan(self, start: bytes, stop: bytes) -> Iterator[tuple[bytes, bytes]]:
        scan = _Scan(self._db, start, stop)
        self._scans.add(scan)
        while (item := scan.next_item()) is not None:
            yield item
        if scan.error:
            raise self._unreadable(scan.error)

    def _compact(self, start: bytes, stop: bytes) -> None:
        options = rocksdict.CompactOptions()
        options.set_exclusive_manual_compaction(False)  # an exclusive one would stall writes
        try:
            self._db.compact_range(start, stop, options)
        except Exception as error:
            raise EngineError(str(error)) from error

    def _write(self, writes: Sequence[Write], *, sync: bool) -> None:
        if writes:
            self._write_when_possible(writes)
        if sync:
            try:
                self._db.flush_wal(True)
            except Exception as error:
                raise EngineError(str(error)) from error

    def _write_when_possible(self, writes: Sequence[Write]) -> None:
        deadline = time.monotonic() + STALL_TIMEOUT_S
        while True:
            batch = _batch(writes)  # rebuilt for each try, because even a failed write empties it
            try:
                self._db.write(batch, self._write_options)
                return
            except Exception as error:
                if "Result incomplete" not in str(error):
                    raise EngineError(str(error)) from error
                if time.monotonic() > deadline:
                    reason = str(error) if self._is_sound else "Corruption: it can't compact"
                    raise EngineError(reason) from error
            time.sleep(RETRY_S)

    def _open_database(self, *, create: bool, strict: bool) -> None:
        options = _options(create=create, strict=strict)
        try:
            # Without the per-column-family options, those stored in the folder would be used.
            self._db = Rdict(str(self._folder), options, {"default": options})
        except Exception as error:
            reason = str(error)
            if reason.startswith("Corruption") or "No such file" in reason:
                raise EngineCorrupt(reason) from error
            raise EngineError(reason) from error
        self._is_sound = strict
        """False if the database was opened despite corrupt data, so that compactions may fail."""
        self._write_options = rocksdict.WriteOptions()
        self._write_options.no_slowdown = True
        self._scans: WeakSet[_Scan] = WeakSet()

    def _close_database(self) -> None:
        for scan in list(self._scans):  # an open scan keeps the database open and locked
            scan.close()
        # Cancel background work first, or `close` flushes the log and hangs if writes are stalled.
        self._db.cancel_all_background(True)
        with contextlib.suppress(Exception):  # `close` raises because the log was not flushed
            self._db.close()


class _Scan:
    """An iterator over a key range, which the disk can release when it closes the database."""

    def __init__(self, db: Rdict, start: bytes, stop: bytes) -> None:
        self.error = ""
        """Why the scan ended before the end of its range; "" if it did not."""
        options = rocksdict.ReadOptions()
        options.set_iterate_upper_bound(stop)
        self._iterator: rocksdict.RdictIter | None = None
        if start < stop:
            self._iterator = db.iter(options)
            self._iterator.seek(start)

    def next_item(self) -> tuple[bytes, bytes] | None:
        iterator = self._iterator
        if iterator is None:
            return None
        if iterator.valid():
            item = iterator.key(), iterator.value()
            iterator.next()
            return item
        try:
            iterator.status()
        except Exception as error:
            self.error = str(error)
        self._iterator = None
        return None

    def close(self) -> None:
        if self._iterator is not None:
            self._iterator = None
            self.error = "the disk was closed during a scan"


def _batch(writes: Sequence[Write]) -> WriteBatch:
    batch = WriteBatch(raw_mode=True)
    for key, value in writes:
        if value is None:
            batch.delete(key)
        elif isinstance(value, bytes):
            batch.put(key, value)
        else:
            raise TypeError(f"a value must be bytes, not {type(value).__name__}")
    return batch


def _options(*, create: bool, strict: bool) -> rocksdict.Options:
    """Return RocksDB's options, which mirror those explained at `dynamo.disk.leveldb.OPTIONS`."""
    table = rocksdict.BlockBasedOptions()
    table.set_bloom_filter(10, False)
    options = rocksdict.Options(raw_mode=True)
    options.create_if_missing(create)
    options.set_block_based_table_factory(table)
    options.set_compression_type(rocksdict.DBCompressionType.none())
    options.set_write_buffer_size(WRITE_BUFFER_BYTES)
    options.set_max_write_buffer_number(2)  # `REOPENING_BYTES` assumes two write buffers
    options.set_max_open_files(1000)
    options.set_keep_log_file_num(2)  # RocksDB's diagnostic logs, not its write-ahead log
    options.set_stats_dump_period_sec(0)
    options.set_stats_persist_period_sec(0)
    options.set_paranoid_checks(strict)
    options.set_wal_recovery_mode(
        DBRecoveryMode.tolerate_corrupted_tail_records()
        if strict
        else DBRecoveryMode.skip_any_corrupted_record()
    )
    return options
