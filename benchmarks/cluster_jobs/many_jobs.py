"""Commands, the dashboard and a takeover on a cluster that keeps 100 jobs, and then 100,000.

The cluster has one node and three masters. Each kept job is a copy of all the store keys of one
real job. A command's time includes the start of its process. The dashboard answers from a cache,
so the query with which it refreshes that cache is measured too.
"""

import contextlib
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from functools import partial
from urllib.request import HTTPCookieProcessor, build_opener

from benchmarks.data import filled
from benchmarks.support.cluster import Running, cluster
from benchmarks.support.measured import ROOT
from dynamo.cli.options import open_master
from dynamo.cli.ui.cached_queries import search_jobs
from dynamo.config import ClusterConfig
from dynamo.disk.engines import default_engine, disk_class
from mapreduce import Cluster, Items, Job
from mapreduce.cluster import records
from mapreduce.cluster.connection import Connection
from mapreduce.cluster.launch.ports import free_ports
from mapreduce.engine.plan import store_keys

ORIGINAL = "original"
CLEANUP_S = 3.0
"""The time in which the master deletes the journal of a job that has ended."""


def main() -> None:
    compare(100, 100_000, rounds=5)


def compare(few: int, many: int, rounds: int) -> None:
    """Print the median times with `few` and with `many` kept jobs."""
    with cluster(nodes=1, masters=3, workers=1) as running:
        original = run_original(running)
        store_copies(running, original, few)
        with_few = measure(running, few, rounds)
        store_copies(running, original, many)
        with_many = measure(running, many, rounds)
    print(f"{'milliseconds':28} {few:>10,} {many:>10,} {'ratio':>8}")
    for name, few_s in with_few.items():
        many_s = with_many[name]
        print(f"{name:28} {1000 * few_s:10,.1f} {1000 * many_s:10,.1f} {many_s / few_s:8.2f}")


def run_original(running: Running) -> dict[str, bytes]:
    """Run a small job, and return the keys and values that it leaves in the store."""
    job = Job(ORIGINAL, mapper=lambda word: [(word, 1)], reducer="sum")
    with Cluster(running.config.path) as jobs:
        jobs.submit(job, Items(["a", "b"]), output="/out", name=ORIGINAL).wait()
    time.sleep(CLEANUP_S)
    store = running.client
    record = records.read(store, ORIGINAL)
    assert record and record.state == "succeeded", record
    readings = store.multi_get(list(store.list(store_keys.JOBS + ORIGINAL)))
    return {key: reading.value for key, reading in readings.items() if reading.value}


def name_of(number: int) -> str:
    return f"{number:08d}"


def store_copies(running: Running, original: dict[str, bytes], count: int) -> None:
    """Replace the node's database with `count` copies of a job. Puts would take many minutes."""
    keys = list(original)
    names = [ORIGINAL, *map(name_of, range(1, count))]

    def key_of(number: int) -> str:
        job, index = divmod(number, len(keys))
        return keys[index].replace(ORIGINAL, names[job])

    def value_of(number: int) -> bytes:
        job, index = divmod(number, len(keys))
        value = original[keys[index]]
        if keys[index] == store_keys.status(ORIGINAL):
            return value.replace(ORIGINAL.encode(), names[job].encode())
        return value

    [node] = running.config.nodes
    running.processes.down(say=lambda line: None, only=[f"node-{node.name}"])
    shutil.rmtree(node.data)
    with contextlib.closing(disk_class(default_engine())(node.data, fsync=False)) as disk:
        filled.write(disk, count * len(keys), key_of, value_of)
    running.processes.up(say=lambda line: None)


def measure(running: Running, count: int, rounds: int) -> dict[str, float]:
    """Stop the leader, and return the seconds that each operation takes under its successor."""

    def command(*words: str) -> None:
        arguments = [
            sys.executable,
            "-m",
            "mapreduce",
            *words,
            "--config",
            str(running.config.path),
        ]
        subprocess.run(arguments, check=True, stdout=subprocess.DEVNULL)

    with contextlib.closing(open_master(running.config)) as master:
        name, _ = leader_of(master)
        running.processes.down(say=lambda line: None, only=[f"master-{name}"])
        seconds = {"status NAME in a takeover": timed(partial(command, "status", ORIGINAL))}
        leader = leader_of(master)
        assert leader[0] != name, "the leader was not stopped"
        newest = map(name_of, reversed(range(count)))
        with dashboard(running.config) as load_page:
            operations: dict[str, Callable[[], object]] = {
                "status NAME": partial(command, "status", ORIGINAL),
                "jobs --limit 5": partial(command, "jobs", "--limit", "5"),
                "the dashboard's job list": partial(load_page, "/jobs"),
                "its query to the master": partial(search_jobs, master, "", ""),
                "rm NAME": lambda: command("rm", next(newest)),
            }
            for label, operation in operations.items():
                seconds[label] = statistics.median(timed(operation) for _ in range(rounds))
        assert leader_of(master) == leader, "the operations have unseated the leader"
    return seconds


@contextlib.contextmanager
def dashboard(config: ClusterConfig) -> Iterator[Callable[[str], None]]:
    """Run `mapreduce ui`, and yield a function that loads the page at a path."""
    address = f"127.0.0.1:{free_ports(1)[0]}"
    options = "ui", address, "--config", str(config.path)
    command = [sys.executable, "-m", "dynamo.cli.mapreduce", *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, cwd=ROOT) as process:
        try:
            assert process.stdout
            link = process.stdout.readline().split()[-1].rstrip("/")
            browser = build_opener(HTTPCookieProcessor())

            def load_page(path: str) -> None:
                with browser.open(f"{link}{path}", timeout=60) as response:
                    response.read()

            load_page("/")
            yield load_page
        finally:
            process.terminate()


def leader_of(master: Connection) -> tuple[str, int]:
    """Return the leader's name and term."""
    master.job_status(ORIGINAL)  # This waits until a master leads.
    [info] = (info for info in master.leader_infos().values() if info["leads"])
    return info["master"], info["term"]


def timed(operation: Callable[[], object]) -> float:
    began = time.perf_counter()
    operation()
    return time.perf_counter() - began
