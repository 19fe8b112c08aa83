"""The journal of a subjob: the results of its tasks, for a master that takes over.

Each key `store_keys.journal(subjob, term, sequence)` has a list of entries as msgpack, in the order
in which they happened. The keys in their order are the whole journal. An entry is an action of the
scheduler:

    ["won", attempt, worker, locality, result]    this attempt is the task's winner
    ["lost", task]                                the task's output is lost; it runs again
    ["failed", attempt, worker]                   the attempt counts as a failure of its task

There is one writer. Entries that arrive within `LINGER_S`, or while it writes, go into one key, so
there is at most one put in flight, however fast tasks end. A master may still write entries after
its term has ended. They sort before those of its successor, which override them.

All jobs share the writer, so it repeats a put only during an outage. Entries that the store will
never take are dropped, and their subjob fails.
"""

import logging
import time
from collections import deque
from collections.abc import Callable, Container, Iterable, Mapping, Sequence

import gevent
import msgspec
from gevent.event import Event

from dynamo.errors import DynamoError, TooLarge
from dynamo.store import Store
from mapreduce.cluster.consensus.election import RESIGN_S
from mapreduce.cluster.master.outages import is_outage, retry
from mapreduce.cluster.master.threads import Threads
from mapreduce.engine.plan import store_keys
from mapreduce.engine.runs.journal_entries import Entry
from mapreduce.engine.scheduling.events import AttemptWon, FailureCounted, JournalFailed, OutputLost
from mapreduce.engine.store_outages import is_full
from mapreduce.errors import JobError
from mapreduce.features.outcomes import FullResult, too_large

log = logging.getLogger("mapreduce.master")

KEY_BYTES = 4 << 20
"""The approximate maximum size of one journal value: half of the store's limit for values."""
DECIDED_BYTES = 8 << 10
"""Unwritten entries up to this size are included in the commit decision instead of flushed."""
RETRY_S = 0.5
LINGER_S = 0.2
"""How long the writer collects entries into a batch, unless `flush` is called. Nothing is lost if
the master dies meanwhile, because workers resend unjournaled results to the next leader."""


class Won(AttemptWon, frozen=True):
    """`AttemptWon` with a concrete type for `result`, so that msgspec can decode it."""

    result: FullResult


_entries = msgspec.msgpack.Decoder(list[Won | OutputLost | FailureCounted])


def packed(items: Iterable[bytes]) -> list[bytes]:
    """Pack msgpack-encoded items into msgpack lists of up to about `KEY_BYTES` each.

    >>> packed([msgspec.msgpack.encode(number) for number in (1, 2)])
    [b'\\x92\\x01\\x02']
    """
    lists: list[list[msgspec.Raw]] = []
    free_bytes = 0
    for item in items:
        if free_bytes < len(item) or not lists:
            lists.append([])
            free_bytes = KEY_BYTES
        lists[-1].append(msgspec.Raw(item))
        free_bytes -= len(item)
    return [msgspec.msgpack.encode(batch) for batch in lists]


def decode(value: bytes) -> Sequence[Entry]:
    """Decode the entries in one stored journal value."""
    return _entries.decode(value)


def read(store: Store, subjob: str) -> list[Entry]:
    """Read all entries of a subjob's journal from the store, in order."""
    keys = sorted(store.list(store_keys.journal(subjob)))
    readings = store.multi_get(keys)
    return [entry for key in keys for value in readings[key].values[:1] for entry in decode(value)]


def put(store: Store, by_subjob: Mapping[str, Mapping[str, bytes]]) -> dict[str, str]:
    """Store journal values, and return an error message for each subjob that the store refuses.

    This blocks. During an outage it raises `DynamoError`, and can be repeated.
    """
    try:
        store.multi_put({key: value for own in by_subjob.values() for key, value in own.items()})
    except Exception as error:
        if is_outage(error):
            raise
        if len(by_subjob) == 1:
            return dict.fromkeys(by_subjob, _reason(error))
        # Retry each subjob separately, so that only the subjobs at fault fail.
        each = (put(store, {subjob: items}) for subjob, items in by_subjob.items())
        return {subjob: reason for refused in each for subjob, reason in refused.items()}
    return {}


def _reason(error: Exception) -> str:
    if isinstance(error, TooLarge) and error.what == "value":
        return too_large(error.size_bytes, error.limit_bytes)
    return f"the result of a task can't be stored: {error}"


class Journal:
    """Writes the journals of all subjobs during one term. Not thread-safe."""

    def __init__(
        self,
        store: Store,
        term: int,
        threads: Threads,
        resign: Callable[[], None] = lambda: None,
        on_failure: Callable[[JournalFailed], None] = lambda failure: None,
    ) -> None:
        """Start the background writer.

        `resign` is called after each failed put once the store has been down for `RESIGN_S`,
        unless the store is full, which it would be for any other master too.
        `on_failure` is called when a subjob's entries are dropped, before any `flush` that waits
        for those entries returns.
        """
        self._store = store
        self._resign = resign
        self._on_failure = on_failure
        self._failed: dict[str, str] = {}
        """The error message for each subjob whose entries the store refused."""
        self.term = term
        self._threads = threads
        self._waiting: deque[tuple[str, bytes]] = deque()
        self._writing: list[tuple[str, bytes]] = []
        """The entries in the current put."""
        self._sequences: dict[str, int] = {}
        self._added = Event()
        self._flushing = Event()
        self._progress = Event()
        self._outage: DynamoError | None = None
        """The error of the last put, while that put is being repeated."""
        self.noted = 0
        """How many entries were appended."""
        self.kept = 0
        """How many appended entries have been stored, discarded, or refused by the store."""
        self._writer = gevent.spawn(self._write)

    def stop(self) -> None:
        """Stop writing. Entries that are not in the store yet are lost."""
        self._writer.kill()

    def append(self, entry: Entry) -> None:
        """Add an entry; returns immediately."""
        task = entry.task if isinstance(entry, OutputLost) else entry.attempt.task
        self._waiting.append((task.job, msgspec.msgpack.encode(entry)))
        self.noted += 1
        self._added.set()

    def discard(self, subjobs: Container[str]) -> None:
        """Drop the waiting entries of `subjobs`, whose run no later leader will continue.

        A put in progress is not cancelled, so call `flush` before deleting the journal's keys.
        """
        self._waiting = deque(entry for entry in self._waiting if entry[0] not in subjobs)

    def flush(self, gives_up: Callable[[], object] = lambda: False) -> bool:
        """Wait until all entries appended before this call are stored or dropped.

        Returns False if `gives_up()` is true first. It is called again after each failed put.
        """
        noted = self.noted
        while self.kept < noted and not gives_up():
            self._flushing.set()
            self._progress.wait()
        return self.kept >= noted

    def last_entries(self, subjob: str) -> list[Entry]:
        """Return a subjob's entries that are not in the store yet.

        If they exceed `DECIDED_BYTES`, flush them and return []. Raises `JobError` if the store
        has refused any entry of the subjob, and the store's error if an outage delays the flush.
        """
        entries = [data for name, data in (*self._writing, *self._waiting) if name == subjob]
        if sum(map(len, entries)) > DECIDED_BYTES:
            if not self.flush(lambda: self._outage):
                assert self._outage
                raise self._outage
            entries = []
        if subjob in self._failed:
            raise JobError(self._failed[subjob])
        return [entry for value in packed(entries) for entry in decode(value)]

    def keys(self, subjob: str) -> list[str]:
        """Return the keys of a subjob's journal that were written in this term."""
        written = range(self._sequences.get(subjob, 0))
        return [store_keys.journal(subjob, self.term, sequence) for sequence in written]

    def _write(self) -> None:
        while True:
            self._added.wait()
            self._flushing.wait(LINGER_S)
            self._flushing.clear()
            self._added.clear()
            noted = self.noted  # this includes the discarded entries
            self._writing = list(self._waiting)
            self._waiting.clear()
            for subjob, reason in self._put(self._keys(self._writing)).items():
                log.warning("can't write the journal of %s: %s", subjob, reason)
                self._failed[subjob] = reason
                self._on_failure(JournalFailed(subjob, reason))
            self.kept = noted
            self._writing = []
            self._note_put(None)

    def _note_put(self, outage: DynamoError | None) -> None:
        self._outage = outage
        self._progress.set()
        self._progress.clear()

    def _keys(self, entries: list[tuple[str, bytes]]) -> dict[str, dict[str, bytes]]:
        by_subjob: dict[str, list[bytes]] = {}
        for subjob, data in entries:
            by_subjob.setdefault(subjob, []).append(data)
        items: dict[str, dict[str, bytes]] = {subjob: {} for subjob in by_subjob}
        for subjob, encoded in by_subjob.items():
            for value in packed(encoded):
                sequence = self._sequences.get(subjob, 0)
                self._sequences[subjob] = sequence + 1
                items[subjob][store_keys.journal(subjob, self.term, sequence)] = value
        return items

    def _put(self, items: dict[str, dict[str, bytes]]) -> dict[str, str]:
        if not items:
            return {}
        began_at = time.monotonic()

        def should_retry(error: DynamoError) -> bool:
            log.warning("can't write the journal, retrying: %s", error)
            self._note_put(error)
            if time.monotonic() - began_at > RESIGN_S and not is_full(error):
                self._resign()
            return True

        return retry(lambda: self._threads.call(put, self._store, items), should_retry, RETRY_S)
