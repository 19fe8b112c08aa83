"""Measures the cost of encrypted connections for store requests and for a job.

An encrypted and an unencrypted cluster take turns. Each has three nodes (N=3, W=2, fsync on) and a
worker. Requests are compared by the CPU time of the nodes and the client, and the job by wall time.
"""

import io
import os
import time
from collections.abc import Callable
from functools import partial
from statistics import median

from benchmarks.store import store
from benchmarks.support.cluster import Running, cluster, nodes_cpu_s
from dynamo import files
from mapreduce import Job, Mapper, Reducer
from mapreduce.cluster.launch.cluster_keys import SETTING
from mapreduce.runners.cluster.client import Cluster

ROUNDS = 5
FILE_BYTES = 64 << 20
TEXT = b"to be or not to be that is the question\n" * 100_000


class Words(Mapper):
    def map(self, key, value):  # type: ignore[no-untyped-def]
        for word in value.split():
            yield word, 1


class Sum(Reducer):
    def reduce(self, key, values):  # type: ignore[no-untyped-def]
        yield key, sum(values)


def main() -> None:
    data = os.urandom(FILE_BYTES)
    with (
        cluster(masters=1, workers=1) as plain,
        cluster(masters=1, workers=1, settings=SETTING) as keyed,
    ):
        for running in plain, keyed:
            files.write(running.client, "/text", io.BytesIO(TEXT))
        print("| | with keys | without | ratio (least, most) |\n|---|---:|---:|---:|")
        for callers in 1, 100:
            _row(f"a put, {callers} at a time, µs", plain, keyed, partial(_put, callers=callers))
        _row("a MiB uploaded, µs", plain, keyed, partial(_upload, data=data))
        _row("a MiB downloaded, µs", plain, keyed, partial(_download, data=data))
        _row("a word count of 4 MB, wall time, µs", plain, keyed, _job)


def _row(what: str, plain: Running, keyed: Running, cost: Callable[[Running, int], float]) -> None:
    """Print both clusters' median costs in microseconds, ignoring a warm-up round."""
    pairs = [(cost(keyed, number), cost(plain, number)) for number in range(ROUNDS + 1)][1:]
    ratios = sorted(with_keys / without for with_keys, without in pairs)
    with_keys, without = (median(costs) * 1e6 for costs in zip(*pairs))
    spread = f"{median(ratios):.2f} ({ratios[0]:.2f}, {ratios[-1]:.2f})"
    print(f"| {what} | {with_keys:,.0f} | {without:,.0f} | {spread} |", flush=True)


def _processor_s(running: Running, work: Callable[[], object]) -> float:
    """Return the CPU time that the nodes and this process use during `work`."""
    before = nodes_cpu_s(running.client) + time.process_time()
    work()
    return nodes_cpu_s(running.client) + time.process_time() - before


def _put(running: Running, number: int, callers: int) -> float:
    done: list[float] = []
    used_s = _processor_s(running, lambda: done.extend(store.puts(running, callers)))
    return used_s / len(done)


def _upload(running: Running, number: int, data: bytes) -> float:
    path = f"/file {number}"
    used_s = _processor_s(running, lambda: files.write(running.client, path, io.BytesIO(data)))
    return used_s / (len(data) >> 20)


def _download(running: Running, number: int, data: bytes) -> float:
    path = f"/file {number}"
    used_s = _processor_s(running, lambda: [*files.read(running.client, path)])
    return used_s / (len(data) >> 20)


def _job(running: Running, number: int) -> float:
    began = time.perf_counter()
    with Cluster(running.config.path) as jobs:
        jobs.run(Job("words", mapper=Words, reducer=Sum, reducers=2), "/text")
    return time.perf_counter() - began


if __name__ == "__main__":
    main()
