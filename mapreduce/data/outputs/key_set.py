"""A set of keys that need not fit in memory."""

import sqlite3
import weakref
from collections.abc import Iterable

from mapreduce.errors import JobError


class KeySet:
    """A set in a temporary SQLite database, for one thread at a time.

    >>> keys = KeySet()
    >>> keys.add(["tea", "milk", "tea"])
    >>> "tea" in keys, "jam" in keys
    (True, False)
    """

    def __init__(self) -> None:
        # A database without a name keeps 2 MB in memory, and the rest in an unlinked file.
        self._database = sqlite3.connect("", check_same_thread=False)
        weakref.finalize(self, self._database.close)
        self._database.execute("PRAGMA journal_mode = OFF")
        self._database.execute("CREATE TABLE keys (key BLOB PRIMARY KEY) WITHOUT ROWID")

    def add(self, keys: Iterable[str]) -> None:
        rows = ((key.encode(),) for key in keys)
        try:
            with self._database:
                self._database.executemany("INSERT OR IGNORE INTO keys VALUES (?)", rows)
        except sqlite3.OperationalError as error:
            raise JobError(
                f"the master can't keep the result's keys in a temporary file ({error}): free "
                "some space in its TMPDIR, by default /var/tmp, or leave out overwrite"
            ) from error

    def __contains__(self, key: str) -> bool:
        rows = self._database.execute("SELECT 1 FROM keys WHERE key = ?", (key.encode(),))
        return rows.fetchone() is not None
