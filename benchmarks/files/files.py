"""Compares storing a large file with making three plain copies with fsync.

    python -m benchmarks.files.files [MB]

The cluster has three nodes (N=3, W=2, fsync on) and uses encryption. The file contains records of
100 random characters, which LZ4 can't compress. Written bytes are taken from the kernel's counters
for the servers and their tasks.
"""

import base64
import os
import shutil
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

import psutil

from benchmarks.programs import our_jobs
from benchmarks.support.cluster import Running, cluster
from benchmarks.support.contest import PROCESSES
from dynamo import files, keyfiles
from dynamo.net.client import Client
from mapreduce.cluster.launch.cluster_keys import SETTING
from mapreduce.runners.cluster.client import Cluster

SIZE_MB = 200
ROUNDS = 3
IDLE_S = 2.0


class Cost(NamedTuple):
    seconds: float
    processor_s: float
    """The CPU time of this process and the servers."""
    written_bytes: int
    """The bytes that the servers wrote to disk."""


def main(size_mb: int = SIZE_MB, rounds: int = ROUNDS) -> None:
    with cluster(
        masters=1, workers=PROCESSES, slots=1, settings=SETTING, compression="lz4"
    ) as running:
        source = running.folder / "records"
        with source.open("wb") as file:
            file.writelines(_megabyte() for _ in range(size_mb))
        figures = [dict(_round(running, source, f"/{number}")) for number in range(rounds)]
    print(f"| a file of {size_mb:,} MB | median | least, most |\n|---|---:|---:|")
    for name in figures[0]:
        values = sorted(of_round[name] for of_round in figures)
        print(f"| {name} | {statistics.median(values):.2f} | {values[0]:.2f}, {values[-1]:.2f} |")


def _megabyte() -> bytes:
    text = base64.b64encode(os.urandom(735_000))
    records = (text[at : at + 98] for at in range(0, len(text), 98))
    return b"".join(b"%s\t%s\n" % (record[:10], record[10:]) for record in records)


def _round(running: Running, source: Path, folder: str) -> Iterator[tuple[str, float]]:
    size_bytes, path = source.stat().st_size, f"{folder}/records"
    idle_s = _put_tail_s(running, partial(time.sleep, IDLE_S))
    copies = _cost(running, partial(_copy_three_times, source))
    upload = _cost(running, partial(_upload, running, source, path))
    yield "bytes written for each byte uploaded", upload.written_bytes / size_bytes
    yield "upload ÷ three plain copies", upload.seconds / copies.seconds
    yield "upload, MB/s", size_bytes / upload.seconds / 1e6
    yield "upload, processor ms for a MB", upload.processor_s * 1e9 / size_bytes
    download = _cost(running, lambda: sum(map(len, files.read(running.client, path))))
    yield "download, MB/s", size_bytes / download.seconds / 1e6

    busy_s = _put_tail_s(running, partial(_upload, running, source, f"{folder}/again"))
    yield "99th percentile of small puts during an upload, ms", busy_s * 1000
    yield "the same ÷ idle", busy_s / idle_s

    local = _cost(running, partial(our_jobs.run, "sort", source.with_name("sorted"), source))
    shutil.rmtree(source.with_name("sorted"))
    with Cluster(running.config.path) as ours:
        sort = _cost(running, partial(ours.run, our_jobs.sort(path), output=f"{folder}/sorted"))
    yield "bytes written for each byte sorted", sort.written_bytes / size_bytes
    yield "sort ÷ the local one", sort.seconds / local.seconds


def _copy_three_times(source: Path) -> None:
    for number in range(3):
        with source.open("rb") as file, source.with_name(f"copy {number}").open("wb") as copy:
            shutil.copyfileobj(file, copy, files.CHUNK_BYTES)
            copy.flush()
            os.fsync(copy.fileno())


def _upload(running: Running, source: Path, path: str) -> None:
    with source.open("rb") as file:
        files.write(running.client, path, file)


def _put_tail_s(running: Running, action: Callable[[], object]) -> float:
    """Return the 99th percentile of another client's sequential small puts during `action`."""
    config, latencies = running.config, []
    client = Client(config.node_addresses.values(), key=keyfiles.of_cluster(config.keys))
    with client, ThreadPoolExecutor(1) as thread:
        client.put("small", b"")
        in_progress = thread.submit(action)
        while not in_progress.done() or len(latencies) < 2:
            began = time.perf_counter()
            client.put(f"small {len(latencies)}", bytes(100))
            latencies.append(time.perf_counter() - began)
        in_progress.result()
    return statistics.quantiles(latencies, n=100, method="inclusive")[-1]


def _cost(running: Running, action: Callable[[], object]) -> Cost:
    before = _so_far(running)
    action()
    after = _so_far(running)
    for copy in running.folder.glob("copy *"):
        copy.unlink()
    return Cost(after[0] - before[0], after[1] - before[1], after[2] - before[2])


def _so_far(running: Running) -> Cost:
    processor_s, written_bytes = time.process_time(), 0
    for started in running.processes.running().values():
        for process in (server := psutil.Process(started.pid), *server.children(recursive=True)):
            with suppress(psutil.NoSuchProcess):
                processor_s += sum(process.cpu_times()[:2])
                written_bytes += process.io_counters().write_bytes
    return Cost(time.perf_counter(), processor_s, written_bytes)


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
