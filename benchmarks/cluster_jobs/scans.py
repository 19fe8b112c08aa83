"""Compares the inputs scan:PREFIX and keys:PREFIX on many keys with 100-byte values.

    python -m benchmarks.cluster_jobs.scans [KEYS...]     measure only scans, of this many keys

Aims: at 200,000 keys a scan takes a tenth of the time of keys:, and ten times the keys take 11
times as long, with the same memory in the master and in tasks. On five nodes 90% of the maps run at
a node that has their keys. The nodes together need 35 µs of CPU time for each key.
"""

import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

import psutil

from benchmarks.data import filled
from benchmarks.support.cluster import Running, cluster
from benchmarks.support.measured import peak_bytes
from mapreduce import Cluster, Dataset

KEYS = 200_000
BATCH_KEYS = 10_000
HEADER = (
    "| input | keys | nodes | seconds | processor: nodes, µs a key | master, s | maps, s "
    "| master, MiB | largest task, MiB | node-local |\n|---|" + "---:|" * 9
)


def processes(running: Running, kind: str) -> list[int]:
    return [one.pid for server, one in running.processes.running().items() if server.kind == kind]


def processor_s(ids: Sequence[int]) -> float:
    return sum(sum(psutil.Process(one).cpu_times()[:2]) for one in ids)


def row(running: Running, form: str, keys: int) -> str:
    """Run a job that counts the keys by value length, and return its measurements as a row."""
    nodes, masters = processes(running, "node"), processes(running, "master")
    lengths = Dataset.read(f"{form}user:", format="whole").count_by(lambda pair: len(pair[1]))
    with Cluster(running.config.path) as ours:
        Dataset.range(32).count(cluster=ours)  # warm up the task processes
        nodes_s, master_s, began = processor_s(nodes), processor_s(masters), time.perf_counter()
        result = lengths.write("/lengths", format="pickle", overwrite=True, cluster=ours)
        seconds = time.perf_counter() - began
        nodes_s, master_s = processor_s(nodes) - nodes_s, processor_s(masters) - master_s
        assert dict(result) == {len(filled.VALUE): keys}
    maps = result.summary["steps"][0]["map"]
    local = f"{maps['localities'].get('node', 0) / maps['tasks']:.0%}" if form == "scan:" else ""
    return (
        f"| `{form}` | {keys:,} | {len(nodes)} | {seconds:.1f} | {nodes_s / keys * 1e6:.0f} "
        f"| {master_s:.1f} | {maps['usage']['cpu_seconds']:.1f} | {peak_bytes(masters[0]) >> 20} "
        f"| {maps['usage']['peak_memory_bytes'] >> 20} | {local} |"
    )


def on_five_nodes() -> None:
    with cluster(5, masters=1, workers=5, slots=1) as running:
        for first in range(0, KEYS, BATCH_KEYS):
            batch = map(filled.key_of, range(first, min(first + BATCH_KEYS, KEYS)))
            running.client.multi_put(dict.fromkeys(batch, filled.VALUE), w=3)
        for form in ("scan:", "keys:"):  # scan: is first, because peak memory never falls
            print(row(running, form, KEYS), flush=True)


def on_filled_disks(folder: Path, keys: int) -> None:
    with filled.cluster(filled.fill(folder, keys), masters=1, workers=3) as running:
        print(row(running, "scan:", keys), flush=True)


def main(sizes: Sequence[int] = ()) -> None:
    print(HEADER)
    if not sizes:
        on_five_nodes()
    for keys in sizes or (KEYS, 10 * KEYS):
        with tempfile.TemporaryDirectory() as folder:
            on_filled_disks(Path(folder), keys)


if __name__ == "__main__":
    main([int(word) for word in sys.argv[1:]])
