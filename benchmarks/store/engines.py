"""Compares the store's speed on LevelDB and on RocksDB.

Each engine has its own three-node cluster (N=3, W=2, R=2, fsync on) on the same disk. Each row is
measured alternately on both clusters. The ratio is RocksDB's time divided by LevelDB's.
"""

import io
import os
import time
from collections.abc import Callable
from functools import partial
from statistics import median

from benchmarks.store import store
from benchmarks.support.cluster import Running, cluster
from dynamo import files

ROUNDS = 3
CALLERS = (1, 100)
KEYS = 30_000
FILE_BYTES = 64 << 20


def main() -> None:
    data = os.urandom(FILE_BYTES)
    with (
        cluster(settings="engine = leveldb") as level,
        cluster(settings="engine = rocksdb") as rocks,
    ):
        print(f"{'a second':>22} {'LevelDB':>9} {'RocksDB':>9} {'ratio':>6} {'(least, most)':>14}")
        for callers in CALLERS:
            _row(f"puts, {callers} callers", level, rocks, partial(_puts, callers=callers))
            _row(f"gets, {callers} callers", level, rocks, partial(_gets, callers=callers))
        _row("keys put in one call", level, rocks, _multi_put)
        _row("keys got in one call", level, rocks, _multi_get)
        _row("MB uploaded", level, rocks, partial(_upload, data=data))
        _row("MB downloaded", level, rocks, _download)


def _row(what: str, level: Running, rocks: Running, rate: Callable[[Running, int], float]) -> None:
    """Print both engines' median rates. `rate` receives a cluster and the round number."""
    pairs = [(rate(level, number), rate(rocks, number)) for number in range(ROUNDS)]
    ratios = sorted(ours / theirs for ours, theirs in pairs)
    ours, theirs = (median(rates) for rates in zip(*pairs))
    print(
        f"{what:>22} {ours:9,.0f} {theirs:9,.0f} {median(ratios):6.2f} "
        f"({ratios[0]:.2f}, {ratios[-1]:.2f})",
        flush=True,
    )


def _puts(running: Running, number: int, callers: int) -> float:
    return len(store.puts(running, callers)) / store.SECONDS


def _gets(running: Running, number: int, callers: int) -> float:
    return len(store.gets(running, callers)) / store.SECONDS


def _multi_put(running: Running, number: int) -> float:
    items = {f"{number}/{key:06d}": store.VALUE for key in range(KEYS)}
    return KEYS / _seconds(lambda: running.client.multi_put(items))


def _multi_get(running: Running, number: int) -> float:
    keys = [f"{number}/{key:06d}" for key in range(KEYS)]
    return KEYS / _seconds(lambda: running.client.multi_get(keys))


def _upload(running: Running, number: int, data: bytes) -> float:
    path = f"/file {number}"
    return FILE_BYTES / 1e6 / _seconds(lambda: files.write(running.client, path, io.BytesIO(data)))


def _download(running: Running, number: int) -> float:
    return FILE_BYTES / 1e6 / _seconds(lambda: list(files.read(running.client, f"/file {number}")))


def _seconds(action: Callable[[], object]) -> float:
    began = time.perf_counter()
    action()
    return time.perf_counter() - began


if __name__ == "__main__":
    main()
