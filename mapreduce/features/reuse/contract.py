"""The interface of caches. An object serves one run, and sees only the entries of the run's owner.

An entry is the result of a task under its fingerprint, with its pieces and parts. A record is some
bytes under a key. Both are 64 hexadecimal digits, and both may vanish at any time. All methods
block, can be repeated, and may raise `OSError` or `DynamoError`: then the run does without them.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple, Protocol

from mapreduce.engine.scheduling.events import AttemptId
from mapreduce.features.outcomes import FullResult

KEPT_S = 24 * 3600.0
"""For so long a run without reuse keeps its finished work after it has failed."""


class Finished(NamedTuple):
    """The winning attempt of a task in this run."""

    fingerprint: str
    attempt: AttemptId
    result: FullResult
    is_published: bool = False
    """True if its part of the main output is already visible in the folder of its step."""


class Wanted(NamedTuple):
    """An entry that shall become the result of an attempt that never runs. Its parts of named
    outputs are always needed."""

    fingerprint: str
    attempt: AttemptId
    with_pieces: bool = True
    with_main_part: bool = True


class Cache(Protocol):
    def find(self, fingerprints: Iterable[str]) -> dict[str, FullResult]:
        """The results of those tasks that have an entry. Changes nothing, and checks no data."""

    def restore(self, wanted: Sequence[Wanted]) -> list[FullResult | None]:
        """For each the saved result without what is not needed; None if that is missing or damaged.

        The run can use, publish and delete these pieces and parts like its own, whatever happens to
        the entry, and without harm to it. The caller gives them the numbers and names of the new
        attempt. An entry that is restored counts as new, also if it had a `ttl_s`.
        """

    def save(self, finished: Sequence[Finished], ttl_s: float | None = None) -> int:
        """Add or replace entries, as far as there is room, and return how many. They outlive the
        run: for `ttl_s`, or as long as the cache's limits allow."""

    def read_record(self, key: str) -> bytes | None:
        """None if it is missing or damaged. Changes nothing."""

    def write_record(self, key: str, value: bytes, ttl_s: float | None = None) -> None:
        """Add or replace a record, which may have some hundred bytes for each input file."""
