"""Measures the cost of ten times the data in a batch put, a large file and many small files.

Each measurement uses a new three-node cluster (N=3, W=2, fsync on). The table shows the wall time
and the nodes' CPU time, which is less affected by other programs. It also shows the largest node's
memory at the end, excluding mapped files.
"""

import os
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from benchmarks.support.cluster import cluster
from dynamo import files
from dynamo.net.client import Client
from mapreduce.runners.cluster import transfers

VALUE = b"x" * 100
SMALL_FILE_BYTES = 1000
TIMEOUT_S = 60.0


class Cost(NamedTuple):
    """A workload's wall time, the nodes' CPU time, and the largest node's memory."""

    seconds: float
    cpu_s: float
    memory_bytes: int


def main() -> None:
    print("| | seconds | ten times as much | ratio | nodes' CPU s | ratio | largest node |")
    print("|---|---:|---:|---:|---:|---:|---:|")
    for name, size, work in WORKS:
        few, many = cost(work, size), cost(work, 10 * size)
        print(
            f"| {size:,} {name} | {few.seconds:.1f} | {many.seconds:.1f} "
            f"| {many.seconds / few.seconds:.1f} | {few.cpu_s:.1f}, {many.cpu_s:.1f} "
            f"| {many.cpu_s / few.cpu_s:.1f} "
            f"| {few.memory_bytes >> 20}, {many.memory_bytes >> 20} MiB |",
            flush=True,
        )


def cost(work: Callable[[Client, int], float], size: int) -> Cost:
    with cluster() as running:
        before = processor_s(running.client)
        seconds = work(running.client, size)
        after = processor_s(running.client)
        memory = [process["anonymous_bytes"] or 0 for process in processes(running.client)]
    return Cost(seconds, after - before, max(memory))


def processes(client: Client) -> list[dict[str, float]]:
    return [status["process"] for status in client.status(TIMEOUT_S).values()]  # type: ignore[index]


def processor_s(client: Client) -> float:
    return sum(process["processor_s"] for process in processes(client))


# Workloads, which each return their duration without setup ---------------------------------------


def put_keys(client: Client, size: int) -> float:
    items = {f"key/{number:08d}": VALUE for number in range(size)}
    began = time.perf_counter()
    client.multi_put(items, timeout_s=TIMEOUT_S)
    return time.perf_counter() - began


def write_file(client: Client, size: int) -> float:
    """Stream an incompressible file of `size` MiB to the store."""
    began = time.perf_counter()
    with files.Writer(client) as writer:
        for _ in range(size):
            writer.write(os.urandom(1 << 20))
    files.publish(client, "/large", writer.manifest)
    return time.perf_counter() - began


def put_folder(client: Client, size: int) -> float:
    """Upload `size` small files as `dynamo put -r` does, reading one local file repeatedly."""
    with tempfile.NamedTemporaryFile() as file:
        file.write(os.urandom(SMALL_FILE_BYTES))
        file.flush()
        source = Path(file.name)
        uploads = [
            transfers.Upload(source, f"/small/{number}", SMALL_FILE_BYTES) for number in range(size)
        ]
        began = time.perf_counter()
        transfers.upload(client, uploads)
        return time.perf_counter() - began


WORKS = (
    ("files of 1 kB", 2_000, put_folder),
    ("keys in one call", 50_000, put_keys),
    ("MiB in one file", 100, write_file),
)


if __name__ == "__main__":
    main()
