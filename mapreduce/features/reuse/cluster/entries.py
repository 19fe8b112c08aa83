"""The keys and values of the cache. Only servers can write keys that begin with `piece:`.

    piece:cache:entry:OWNER:FINGERPRINT   a `CacheEntry`
    piece:cache:use:RUN:RANDOM            a `Use`; it is deleted after the run
    piece:cache:use:RUN:0000000000000000  the run's hold: see `dynamo.files.catalog.jobs`
    piece:cache:run:RUN                   the run has saved or used entries, so its own pieces are
                                          deleted by `eviction`, not with the run

Only parts at file:// are copied. Pieces stay at the keys of the run that wrote them, and parts keep
their chunks; entries and uses only refer to them. Unreferenced pieces are deleted by `eviction`,
and unreferenced chunks by the store's collector (docs/internals/collector.md).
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
from dynamo.files.catalog.jobs import CACHE_RUNS as RUNS
from dynamo.files.catalog.jobs import CACHE_USES as USES
from dynamo.store import Store

__all__ = ["ENTRIES", "RUNS", "USES"]

DAY_S = 24 * 3600.0

Value = TypeVar("Value")


class Limits(NamedTuple):
    """The cache's maximum total size, and how long an entry is kept after its last use."""

    size_bytes: int = CACHE_MB << 20
    age_s: float = CACHE_DAYS * DAY_S


class CacheEntry(msgspec.Struct, frozen=True, kw_only=True):
    """A cached task result or record. `run` is the run that saved it, and `owner` its user."""

    run: str
    owner: str
    used_at: float
    """When the entry was last saved or restored, as a Unix timestamp."""
    ttl_s: float | None
    """A shorter lifetime, set if the entry was saved by a failed run without reuse."""
    size_bytes: int
    origin: str = ""
    """The `store_keys.origin` of the attempt that stored the entry's pieces, or ""."""
    uploads: tuple[str, ...] = ()
    """The IDs of the uploads whose chunks hold the entry's parts or record."""
    content: bytes
    """A `FullResult`, or the manifest of a record, encoded with msgpack."""

    def is_expired(self, limits: Limits, now: float) -> bool:
        return now - self.used_at > min(limits.age_s, self.ttl_s or limits.age_s)


class Use(msgspec.Struct, frozen=True):
    """A pin that protects restored entries, and their pieces and chunks, until `run` ends."""

    run: str
    keys: list[str]
    origins: list[str]
    uploads: list[str]


def entry_key(owner: str, fingerprint: str) -> str:
    return f"{ENTRIES}{owner}:{fingerprint}"


def new_use_key(run: str) -> str:
    return f"{USES}{run}:{secrets.token_hex(8)}"


def job_of(run: str) -> str:
    """Return the job name in a run ID.

    >>> job_of("my-job-1a2b")
    'my-job'
    """
    return run.rpartition("-")[0]


def has_cached(store: Store, run: str) -> bool:
    """Return whether cache entries may refer to the run's pieces."""
    return bool(store.get(RUNS + run).values)


def read(store: Store, keys: Iterable[str], kind: type[Value]) -> Iterator[tuple[str, Value]]:
    """Yield each key with its decoded value, skipping missing and damaged values."""
    decoder = msgspec.msgpack.Decoder(kind)
    for key, reading in calls.read_all(store, keys):
        with contextlib.suppress(*UNDECODABLE):
            yield key, decoder.decode(reading.values[0])
