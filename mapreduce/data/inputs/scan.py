"""The input scan:PREFIX: the keys of a live store, read where they are.

Each partition of the ring is one split, so planning reads no key. A record is a key and its value.
See `dynamo.store.scan` for which keys are returned during concurrent writes.

Only the application knows how to merge siblings, so a key with siblings fails the job.
The input scan-siblings:PREFIX gives a tuple of values for every key instead, and scan-newest:PREFIX
gives the newest value.

A dataset scans each prefix once per action. Only `take`, and the sampling that precedes a `sort`,
may read keys from the store a second time. The prefixes of two `read` calls are scanned separately,
even if they overlap.

If a scan's map task is repeated, all reduce tasks of the step restart. A map task may have to run
again if its output is lost, or if another master takes over. The new attempt scans its keys again,
and may read newer values. Without the restart, some reducers would use the old values and others
the new ones.
"""

import shlex
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from dynamo import own_keys
from dynamo.store import Scanned, Store, check_key, partition_owners, scan
from mapreduce.data.formats import Batch, ReadFormat
from mapreduce.data.inputs.sources import Extent, InputFile
from mapreduce.data.locations import SCAN_NEWEST, SCAN_SIBLINGS
from mapreduce.data.slices import Reader, Slice
from mapreduce.errors import InputMissing, JobError

SIBLINGS_COUNTER = "scan_keys_with_siblings"
OWN_KEYS_COUNTER = "scan_own_keys_left_out"


class ScanSource:
    """Presents a key scan as a file with one extent, and so one task, per ring partition."""

    def __init__(self, store: Store) -> None:
        self._store = store

    def find(self, path: str, split_bytes: int) -> Iterable[InputFile]:
        if prefix := _prefix_of(path):
            check_key(prefix)
        if own_keys.is_own_prefix(prefix):
            raise JobError(
                f"{path!r} names keys that the cluster keeps for files, jobs and access: give the "
                "prefix of an application's keys, or the path of a file without `scan:`"
            )
        if "*" in prefix and not any(self._store.list(prefix, limit=1)):
            raise InputMissing(path, f"* is not a wildcard here: read {path.partition('*')[0]}")
        owners = enumerate(partition_owners(self._store))
        return [InputFile(path, "", "", tuple(Extent(at, at + 1, nodes) for at, nodes in owners))]

    def prepare(self, slices: Sequence[Slice]) -> None:
        """Do nothing, because a scan has no files to look up."""

    def read(self, part: Slice, start: int, stop: int) -> Iterator[bytes]:
        """Return no bytes, because `ReadScan` fetches records from the store itself."""
        return iter(())


class ReadScan(ReadFormat):
    """The format that yields a ring partition's keys and values, whatever the job's format."""

    def __init__(self, store: Store, counters: Counter[str]) -> None:
        self._store = store
        self._counters = counters

    def read(self, part: Slice, reader: Reader) -> Iterator[Batch]:
        counters = self._counters
        for scanned in scan(self._store, _prefix_of(part.path), part.start):
            counters[OWN_KEYS_COUNTER] += scanned.own_keys
            counters[SIBLINGS_COUNTER] += len(scanned.with_siblings)
            counters["map_input_bytes"] += _value_bytes(scanned)
            if records := _records(scanned, part.path):
                yield Batch(records)


def _prefix_of(path: str) -> str:
    return path.partition(":")[2]


def _value_bytes(scanned: Scanned) -> int:
    sibling_bytes = sum(len(value) for _, values in scanned.with_siblings for value in values)
    return sum([len(value) for _, value in scanned.pairs]) + sibling_bytes


def _records(scanned: Scanned, path: str) -> list[tuple[str, Any]]:
    """Return a batch's records in the form that the input `path` asks for."""
    if path.startswith(SCAN_SIBLINGS):
        return [*((key, (value,)) for key, value in scanned.pairs), *scanned.with_siblings]
    if scanned.with_siblings and not path.startswith(SCAN_NEWEST):
        key, values = scanned.with_siblings[0]
        prefix = _prefix_of(path)
        raise JobError(
            f"the key {key!r} has {len(values)} values from concurrent writes, but {path} gives "
            f"only one value for each key. Read {SCAN_SIBLINGS}{prefix} to receive pairs (key, "
            f"tuple of values) and merge the values, or {SCAN_NEWEST}{prefix} to ignore all but "
            f"the newest. `dynamo get --all {shlex.quote(key)}` shows the values"
        )
    return scanned.pairs + [(key, values[0]) for key, values in scanned.with_siblings]
