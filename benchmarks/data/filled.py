"""Builds stores with millions of keys, which would take an hour to fill with puts.

`fill` writes a database directly, in the state that a node leaves after a `multi_put` of all keys
and a compaction. The database belongs to no node yet, so each of three nodes can start on a `copy`
of it.
"""

import contextlib
import os
import shutil
import tempfile
import time
from array import array
from collections.abc import Callable, Iterator
from functools import lru_cache
from itertools import groupby
from operator import itemgetter
from pathlib import Path

from benchmarks.support.cluster import Running
from dynamo.disk import record
from dynamo.disk.contract import INDEXED, Disk, Write, copy_key, index_key
from dynamo.disk.conversion import ALL
from dynamo.disk.engines import default_engine, disk_class, engine_of
from dynamo.disk.write_batch import WriteBatch
from dynamo.net.client import Client
from dynamo.protocol.replica.saved_trees import SavedTrees
from dynamo.protocol.replica.trees import digest_of
from dynamo.values import versions
from dynamo.values.hashtree import HashTree, hash_of, segment_of
from dynamo.values.ring import position
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.loopback import write_config

PARTITIONS = 64
"""The default number of partitions in cluster.ini."""
VALUE = b"x" * 100
BATCH = 10_000


def key_of(number: int) -> str:
    return f"user:{number:011}"


def fill(parent: Path, keys: int, engine: str = "") -> Path:
    """Return the folder of a database that stores `VALUE` under `keys` different keys.

    The database is created in `parent` unless it already exists. Only ever open a `copy` of it.
    """
    engine = engine or default_engine()
    folder = parent / f"{engine}-{keys}"
    if not folder.exists():
        unfinished = folder.with_suffix(".unfinished")
        shutil.rmtree(unfinished, ignore_errors=True)
        with contextlib.closing(disk_class(engine)(unfinished, fsync=False)) as disk:
            write(disk, keys, key_of, lambda number: VALUE)
            disk._compact(*ALL)  # otherwise the nodes would compact during the measurement
        unfinished.rename(folder)
    return folder


def write(
    disk: Disk, count: int, key_of: Callable[[int], str], value_of: Callable[[int], bytes]
) -> None:
    """Fill an empty database with a key and a small value for each number below `count`.

    The keys are written in their on-disk order, so that the engine has little to merge.
    """
    now = time.time()

    @lru_cache
    def record_of(value: bytes) -> bytes:
        return record.of_siblings(versions.update(versions.EMPTY, None, "", value, now))

    @lru_cache
    def digest_for(value: bytes) -> bytes:
        return digest_of(versions.update(versions.EMPTY, None, "", value, now))

    partitions = [array("L") for _ in range(PARTITIONS)]
    for number in range(count):
        partitions[position(key_of(number)) * PARTITIONS >> 64].append(number)
    _put(disk, [Write(INDEXED, str(now).encode())])
    for partition, numbers in enumerate(partitions):
        _put(disk, [Write(copy_key(partition, key_of(n)), record_of(value_of(n))) for n in numbers])
    staging = WriteBatch(disk)
    saved = SavedTrees(staging)
    for partition in range(PARTITIONS):
        tree = HashTree()
        digests = {key_of(n): digest_for(value_of(n)) for n in partitions[partition]}
        placed = [(segment_of(key), key) for key in digests]
        placed.sort(key=itemgetter(0))
        _put(disk, [Write(index_key(partition, s, key), digests[key]) for s, key in placed])
        for segment, group in groupby(placed, key=itemgetter(0)):
            tree.put(segment, hash_of((key.encode(), digests[key]) for _, key in group))
        saved.save(partition, tree)
        _put(disk, staging.take()[0])


def _put(disk: Disk, writes: list[Write]) -> None:
    for first in range(0, len(writes), BATCH):
        disk.commit(writes[first : first + BATCH], sync=False)


def copy(filled: Path, target: Path) -> None:
    """Copy a database within its file system, linking the sorted files that never change.

    A sorted file that is newer than the log may be the unfinished output of a compaction. The
    engine overwrites such a file in place, which would corrupt every copy that links to it.
    """
    target.mkdir(parents=True)
    log_number = max(int(path.stem) for path in filled.glob("*.log"))
    for path in filled.iterdir():
        if path.suffix in (".ldb", ".sst") and int(path.stem) < log_number:
            os.link(path, target / path.name)
        elif path.is_file():
            shutil.copy(path, target)


def _warm_page_cache(folder: Path) -> None:
    """Write out all dirty pages and read the files, so that no node waits for either."""
    os.sync()
    for path in folder.iterdir():
        path.read_bytes()


@contextlib.contextmanager
def cluster(filled: Path) -> Iterator[Running]:
    """Start three nodes on copies of `filled`, like `benchmarks.support.cluster.cluster`."""
    with tempfile.TemporaryDirectory(dir=filled.parent) as name:
        settings = f"engine = {engine_of(filled)}\npartitions = {PARTITIONS}\n"
        config = write_config(Path(name), nodes=3, masters=0, workers=0, settings=settings)
        for node in config.nodes:
            copy(filled, node.data)
        _warm_page_cache(filled)
        servers = ClusterProcesses(config)
        try:
            servers.up(say=lambda line: None)
            with Client(config.node_addresses.values(), timeout_s=60.0) as client:
                client.get(key_of(0))
                yield Running(Path(name), config, servers, client)
        finally:
            servers.down(say=lambda line: None)
