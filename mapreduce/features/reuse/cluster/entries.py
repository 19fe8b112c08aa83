"""The keys and values of the cache. Only servers can write keys that begin with `piece:`.

    piece:cache:entry:OWNER:FINGERPRINT   an `CacheEntry`
    piece:cache:use:RUN:RANDOM            a `Use`; it is deleted after the run
    piece:cache:run:RUN                   the run has saved or used entries, so its own pieces are
                                          deleted by `eviction`, not with the run

Only parts at file:// are copied. Pieces stay at the keys of the run that wrote them, and parts keep
their chunks; entries and uses only name them. What nothing names is deleted: pieces by `eviction`,
chunks by the store's collector (docs/internals/collector.md).
"""

import contextlib
import secrets
from collections.abc import Iterable, Iterator
from typing import NamedTuple, TypeVar

import msgspec

from dynamo.config.model import CACHE_DAYS, CACHE_MB
from dynamo.errors import UNDECODABLE
from dynamo.files.catalog import calls
from dynamo.files.catalog.jobs import CACHE_ENTRIES as ENTRIES
from dynamo.files.catalog.jobs import CACHE_USES as USES
from dynamo.store import Store

__all__ = ["ENTRIES", "USES"]

RUNS = "piece:cache:run:"
DAY_S = 24 * 3600.0

Value = TypeVar("Value")


class Limits(NamedTuple):
    """The size of all entries, and the time for which each is kept after its last use."""

    size_bytes: int = CACHE_MB << 20
    age_s: float = CACHE_DAYS * DAY_S


class CacheEntry(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a task, or a record, as the run `run` of a job of `owner` has saved it."""

    run: str
    owner: str
    used_at: float
    """In seconds since 1970."""
    ttl_s: float | None
    """Set if the run has failed, and its user had not asked for reuse."""
    size_bytes: int
    origin: str = ""
    """That of its stored pieces, if it has any."""
    uploads: tuple[str, ...] = ()
    """Those that have the chunks of its parts, or of the record."""
    content: bytes
    """msgpack: a `FullResult`, or the manifest of a record."""

    def is_expired(self, limits: Limits, now: float) -> bool:
        return now - self.used_at > min(limits.age_s, self.ttl_s or limits.age_s)


class Use(msgspec.Struct, frozen=True):
    """The keys of some entries that a run has restored, and what these named then."""

    run: str
    keys: list[str]
    origins: list[str]
    uploads: list[str]


def entry_key(owner: str, fingerprint: str) -> str:
    return f"{ENTRIES}{owner}:{fingerprint}"


def new_use_key(run: str) -> str:
    return f"{USES}{run}:{secrets.token_hex(8)}"


def job_of(run: str) -> str:
    """
    >>> job_of("my-job-1a2b")
    'my-job'
    """
    return run.rpartition("-")[0]


def has_cached(store: Store, run: str) -> bool:
    """True if entries may name pieces of the run."""
    return bool(store.get(RUNS + run).values)


def read(store: Store, keys: Iterable[str], kind: type[Value]) -> Iterator[tuple[str, Value]]:
    """The values of those keys that have one. Damaged ones count as missing."""
    decoder = msgspec.msgpack.Decoder(kind)
    for key, reading in calls.read_all(store, keys):
        with contextlib.suppress(*UNDECODABLE):
            yield key, decoder.decode(reading.values[0])
