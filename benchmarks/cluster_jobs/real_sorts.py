"""Sorts gigabytes with the default split and partition sizes, locally and on a cluster.

Both runners use two task processes. The cluster uses encryption, and its three nodes store three
replicas of the input, the pieces and the output. Each output's order and line count are checked.
"""

import random
import resource
import statistics
import string
import tempfile
import time
from collections.abc import Callable, Iterable
from pathlib import Path

from benchmarks.cluster_jobs.tasks import Timing, cpu_seconds
from benchmarks.data import tables
from benchmarks.support import cache
from benchmarks.support.cluster import Running
from benchmarks.support.contest import PROCESSES
from dynamo import files
from mapreduce import Cluster, Job, Reducer, end_processes
from mapreduce.cluster import records

GROWTH_AIM, RATIO_AIM = 1.25, 2.5
BLOCK_RECORDS = 10_000
SORT = Job("sort", input_format="pairs", reducer=Reducer, reducers="auto", total_order=True)
_SYMBOLS = ((string.digits + string.ascii_letters) * 5).encode()[:256]


def unsorted(size_bytes: int, folder: Path = cache.FOLDER) -> Path:
    """Generate a file like `tables.records`, but fully random so that LZ4 can't compress it."""

    def write(path: Path) -> None:
        generator, length = random.Random(1), tables.RECORD_BYTES
        with path.open("wb") as file:
            for start in range(0, count, BLOCK_RECORDS):
                some = min(BLOCK_RECORDS, count - start)
                block = bytearray(generator.randbytes(some * length).translate(_SYMBOLS))
                block[tables.KEY_CHARACTERS :: length] = b"\t" * some
                block[length - 1 :: length] = b"\n" * some
                file.write(block)

    count = size_bytes // tables.RECORD_BYTES
    return cache.made(f"unsorted-{count}.txt", write, folder)


def locally(source: Path) -> Timing:
    with tempfile.TemporaryDirectory(prefix="benchmark-") as name:
        before_s, began = _own_cpu_s(), time.perf_counter()
        SORT.run(source, output=f"{name}/out", processes=PROCESSES)
        end_processes()  # a child's CPU time is only reported after it exits
        took = Timing(time.perf_counter() - began, {"all": _own_cpu_s() - before_s})
        _check(source, map(Path.read_bytes, sorted(Path(name).glob("out/part-*"))))
    return took


def _own_cpu_s() -> float:
    """Return the CPU time of this process and its terminated children."""
    usages = map(resource.getrusage, (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
    return sum(usage.ru_utime + usage.ru_stime for usage in usages)


def on_the_cluster(running: Running, source: Path) -> Timing:
    """Time a sort on the cluster, excluding the upload and the cleanup."""
    store, path = running.client, f"/{source.name}"
    if not files.paths_under(store, path):
        with source.open("rb") as file:
            files.write(store, path, file)
    with Cluster(running.config.path) as ours:
        before, began = cpu_seconds(running.config, running.processes), time.perf_counter()
        job = ours.submit(SORT, path, output="/sorted")
        job.wait()
        seconds = time.perf_counter() - began
        after = cpu_seconds(running.config, running.processes)
    paths = files.paths_under(store, "/sorted")
    _check(source, (b"".join(files.read(store, one)) for one in paths if "part-" in one))
    for one in paths:
        files.remove(store, one, purge=True)
    while not ((record := records.read(store, job.name)) and record.state.ended):
        time.sleep(0.2)
    return Timing(seconds, {kind: after[kind] - before[kind] for kind in after})


def _check(source: Path, parts: Iterable[bytes]) -> None:
    last, count = b"", 0
    for part in parts:
        keys = [last, *(line[: tables.KEY_CHARACTERS] for line in part.splitlines())]
        if keys != sorted(keys):
            raise SystemExit(f"the sort of {source.name} is not in order")
        last, count = keys[-1], count + len(keys) - 1
    if count * tables.RECORD_BYTES != source.stat().st_size:
        raise SystemExit(f"the sort of {source.name} has {count:,} lines")


def report_growth(where: str, sort: Callable[[Path], Timing], small: Path, large: Path) -> None:
    for_each_gb = []
    for source in small, large:
        seconds, size_gb = sort(source).seconds, source.stat().st_size / 1e9
        for_each_gb.append(seconds / size_gb)
        print(f"{where}, {size_gb:g} GB: {seconds:,.1f} s", flush=True)
    growth = for_each_gb[1] / for_each_gb[0]
    print(f"{where}: {growth:.2f} times the time for each byte (aim: at most {GROWTH_AIM})")


def report_ratio(running: Running, source: Path, rounds: int) -> None:
    ratios = []
    for _ in range(rounds):
        here, there = locally(source), on_the_cluster(running, source)
        ratios.append(there.seconds / here.seconds)
        shares = ", ".join(f"{kind} {used:.1f}" for kind, used in there.processor_s.items())
        print(f"local {here.seconds:.1f} s, cluster {there.seconds:.1f} s", end="; ")
        print(f"CPU seconds: local {here.processor_s['all']:.1f}, {shares}", flush=True)
    print(f"cluster / local: {statistics.median(ratios):.2f} (aim: at most {RATIO_AIM})")
