"""Measures the CPU times from which `benchmarks.sizing` calculates a cluster's throughput.

A client writes and reads incompressible data, on three nodes with encryption and fsync. It stands
in for a task. The figures are CPU milliseconds per MB, as medians of three rounds.
"""

import os
import statistics
import time
from collections import defaultdict
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

import psutil

from benchmarks.cluster_jobs import real_sorts
from benchmarks.sizing import Cost
from benchmarks.support.cluster import Running, cluster
from dynamo import files
from dynamo.store import Store
from mapreduce.cluster.launch.cluster_keys import SETTING
from mapreduce.engine.shuffle.pieces import PIECE_COPIES

SIZE_MB = 200
ROUNDS = 3
PIECE_BYTES = 175_000
"""The mean size of the 5.7 million pieces in a sort of a terabyte."""
REDUCERS = 512
SETTLE_S = 0.5
"""The time for the third replica to store a write that two replicas have acknowledged."""


def main(size_mb: int = SIZE_MB, rounds: int = ROUNDS) -> None:
    source = real_sorts.unsorted(size_mb * 10**6)
    costs: dict[str, list[Cost]] = defaultdict(list)
    with cluster(settings=SETTING, compression="lz4") as running:
        for number in range(rounds):
            for name, action in _actions(running.client, source, f"round{number}").items():
                costs[name].append(_cost(running, action, size_mb))
    print("| CPU ms per MB | nodes' main threads | their other threads | task |")
    print("|---|---:|---:|---:|")
    for name, samples in costs.items():
        cells = (f"{statistics.median(column):.1f}" for column in zip(*samples))
        print(f"| {name} | {' | '.join(cells)} |")
    sort_s = statistics.median(real_sorts.locally(source).processor_s["all"] for _ in range(rounds))
    print(f"| sorting with the `local` runner | | | {1000 * sort_s / size_mb:.1f} |")


def _actions(store: Store, source: Path, name: str) -> dict[str, Callable[[], object]]:
    count, piece = source.stat().st_size // PIECE_BYTES, os.urandom(PIECE_BYTES)
    # As in a shuffle, the tag in braces gives all pieces of one reducer the same owners.
    keys = [f"{{{name}:{number % REDUCERS}}}:{number}" for number in range(count)]
    return {
        "writing a file": partial(_upload, store, source, f"/{name}"),
        "reading a file": lambda: sum(map(len, files.read(store, f"/{name}"))),
        "writing pieces": partial(
            store.multi_put, dict.fromkeys(keys, piece), n=PIECE_COPIES, ttl_s=3600, ephemeral=True
        ),
        "reading pieces": partial(store.multi_get, keys, n=PIECE_COPIES, r=1),
    }


def _upload(store: Store, source: Path, path: str) -> None:
    with source.open("rb") as file:
        files.write(store, path, file)


def _cost(running: Running, action: Callable[[], object], size_mb: int) -> Cost:
    nodes = [psutil.Process(started.pid) for started in running.processes.running().values()]
    before = _cpu_seconds(nodes)
    action()
    time.sleep(SETTLE_S)
    return Cost(*(1000 * (b - a) / size_mb for a, b in zip(before, _cpu_seconds(nodes))))


def _cpu_seconds(nodes: Sequence[psutil.Process]) -> tuple[float, float, float]:
    """Return the CPU time of the nodes' main threads, their other threads, and this process."""
    main_s = sum(
        thread.user_time + thread.system_time
        for node in nodes
        for thread in node.threads()
        if thread.id == node.pid
    )
    all_s = sum(sum(node.cpu_times()[:2]) for node in nodes)
    return main_s, all_s - main_s, time.process_time()
