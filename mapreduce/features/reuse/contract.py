"""The interface of the reuse cache.

A cache holds entries and records. An *entry* is a task's result, with its pieces and parts,
stored under the task's fingerprint. A *record* is metadata, stored as bytes under a key.
Fingerprints and keys are 64 hexadecimal digits. Entries and records may vanish at any time.

A cache object serves one run, and sees only the entries of the run's owner. All methods
block and are safe to repeat. If one raises `OSError` or `DynamoError`, the run continues.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple, Protocol

from mapreduce.engine.scheduling.events import AttemptId
from mapreduce.features.outcomes import FullResult

KEPT_S = 24 * 3600.0
"""How long a failed run's finished tasks stay in the cache if the run did not ask for reuse."""


class Finished(NamedTuple):
    """A task that has finished in this run, to be saved under its fingerprint."""

    fingerprint: str
    attempt: AttemptId
    result: FullResult
    is_published: bool = False
    """Whether the task's main output file has already been published in its step's folder."""


class Wanted(NamedTuple):
    """A request to restore a cache entry as the result of `attempt`, which never runs.

    The pieces and the main part are optional. Parts of named outputs are always restored.
    """

    fingerprint: str
    attempt: AttemptId
    with_pieces: bool = True
    with_main_part: bool = True


class Cache(Protocol):
    def find(self, fingerprints: Iterable[str]) -> dict[str, FullResult]:
        """Return the cached results by fingerprint, without renewing them or verifying data."""

    def restore(self, wanted: Sequence[Wanted]) -> list[FullResult | None]:
        """Restore the wanted data of each entry, and return its result, or None if unavailable.

        The run can read, publish and delete the restored pieces and parts independently of the
        entry. The caller must renumber them for the new attempt. Restoring an entry renews its
        lifetime and cancels its `ttl_s`.
        """

    def save(self, finished: Sequence[Finished], ttl_s: float | None = None) -> int:
        """Add or replace as many entries as fit, and return how many were saved.

        The entries expire after `ttl_s` if it is given, and otherwise by the cache's limits.
        """

    def read_record(self, key: str) -> bytes | None:
        """Return a record without renewing it, or None if it is missing or damaged."""

    def write_record(self, key: str, value: bytes, ttl_s: float | None = None) -> None:
        """Add or replace a record. Its size may be a few hundred bytes per input file."""
