"""A `Disk` in LevelDB. Only this module uses plyvel."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any

import plyvel

from dynamo.disk.contract import Write
from dynamo.disk.local import WRITE_BUFFER_BYTES, EngineCorrupt, EngineError, LocalDisk
from dynamo.disk.readable import CorruptBlock

OPTIONS: dict[str, Any] = {
    "write_buffer_size": WRITE_BUFFER_BYTES,
    "compression": None,
    "bloom_filter_bits": 10,
}
"""The options with which LevelDB is opened.

Compression is off because each compaction would decompress and recompress the data, which for
text takes three times as long as all of LevelDB's other work. Jobs' pieces are already
compressed. Bloom filters are on because each write looks for an earlier copy, usually in vain,
and without a filter that lookup reads a block of every sorted file.
"""


class LevelDisk(LocalDisk):
    engine = "leveldb"
    title = "LevelDB"

    def _get(self, key: bytes) -> bytes | None:
        try:
            value: bytes | None = self._db.get(key, verify_checksums=True)
        except plyvel.Error as error:
            raise self._unreadable(_reason(error)) from error
        return value

    def _scan(self, start: bytes, stop: bytes) -> Iterator[tuple[bytes, bytes]]:
        item = None
        try:
            for item in self._db.iterator(start=start, verify_checksums=True):
                if item[0] >= stop:
                    return
                yield item
            self._check_end()
        except plyvel.Error as error:
            message = str(self._unreadable(_reason(error)))
            failed_at = item[0] + b"\0" if item else start
            raise CorruptBlock(message, self._first_intact_key(failed_at, stop)) from error

    def _first_intact_key(self, start: bytes, stop: bytes) -> bytes:
        """Return the first key from `start` on that is in an intact block, or else `stop`."""
        with self._db.raw_iterator(verify_checksums=True) as iterator:
            with suppress(plyvel.Error):  # LevelDB has moved past the corrupt blocks all the same
                iterator.seek(start)
            key: bytes = iterator.key() if iterator.valid() else stop
        return key

    def _check_end(self) -> None:
        """Raise if a scan to the end of the data may have stopped before it.

        If LevelDB finds corrupt data and nothing readable after it, plyvel ends the scan without an
        error. It does raise one when asked for the last key, unless no key is readable at all. A
        node's disk is never empty, so this is an error too.
        """
        last = self._db.iterator(reverse=True, include_value=False, verify_checksums=True)
        if next(last, None) is None and self._db.approximate_size(b"", b"\xff"):
            raise plyvel.CorruptionError(b"none of its keys can be read")

    def _compact(self, start: bytes, stop: bytes) -> None:
        """Compact a key range, including LevelDB's last level.

        LevelDB rewrites a last-level file only to merge a newer file into it. So this flushes the
        log, and then creates a newer file that spans the range.
        """
        try:
            self._db.compact_range(start=stop, stop=stop)
            self._write([Write(start, None), Write(stop, None)], sync=False)
            self._db.compact_range(start=start, stop=stop)
        except plyvel.Error as error:
            raise EngineError(_reason(error)) from error

    def _write(self, writes: Sequence[Write], *, sync: bool) -> None:
        try:
            # Without `transaction`, plyvel commits the batch even if the block raises.
            with self._db.write_batch(transaction=True, sync=sync) as batch:
                for key, value in writes:
                    if value is None:
                        batch.delete(key)
                    else:
                        batch.put(key, value)
        except plyvel.Error as error:
            raise EngineError(_reason(error)) from error

    def _open_database(self, *, create: bool, strict: bool) -> None:
        try:
            self._db = plyvel.DB(
                str(self._folder), create_if_missing=create, paranoid_checks=strict, **OPTIONS
            )
        except plyvel.CorruptionError as error:
            raise EngineCorrupt(_reason(error)) from error
        except plyvel.Error as error:
            raise EngineError(_reason(error)) from error

    def _close_database(self) -> None:
        self._db.close()


def _reason(error: Exception) -> str:
    """Return an error's message as a string. plyvel reports LevelDB's messages as bytes."""
    message = error.args[0] if error.args else error
    return message.decode(errors="replace") if isinstance(message, bytes) else str(message)
