"""Estimates how many cores the servers of `mapreduce cluster` can keep busy in a shuffle.

    mapreduce cluster -- python -m benchmarks.programs.busiest_server

A server handles requests in one thread. So the number of cores that a job can use is at most its
tasks' CPU time divided by the CPU time of the busiest server thread.

The program prints the number of nodes, and two medians for each shuffle: the number of cores, and
the bytes that the busiest node wrote, divided by the nodes' mean. The optional argument is the
number of jobs per median.
"""

import base64
import random
import statistics
import sys
import time
from collections import Counter
from pathlib import Path

import psutil

from mapreduce import Dataset, RunResult

ROWS_PER_MB = 12_000
IDLE_S = 15.0
JOBS = 3


def sort() -> Dataset:
    return Dataset.read("lines.txt").sort()


def join() -> Dataset:
    orders, people = Dataset.read("orders.parquet"), Dataset.read("people.parquet")
    joined = orders.join(people, on="id")
    return joined.aggregate("town", total=("price", "sum"), note=("note", "max"))


SHUFFLES = sort, join


def write_inputs(folder: Path, size_mb: int) -> None:
    import pyarrow as pa
    import pyarrow.parquet as pq

    chance, ids = random.Random(0), range(size_mb * ROWS_PER_MB)
    with (folder / "lines.txt").open("wb") as file:
        lines = (base64.b64encode(chance.randbytes(75))[:99] for _ in range(size_mb * 10_000))
        file.writelines(line + b"\n" for line in lines)
    orders = {
        "id": chance.choices(ids, k=len(ids)),
        "price": [chance.random() for _ in ids],
        "note": [chance.randbytes(16).hex() for _ in ids],
    }
    people = {"id": ids, "town": chance.choices([f"town {n}" for n in range(999)], k=len(ids))}
    for name, columns in {"orders": orders, "people": people}.items():
        pq.write_table(pa.table(columns), folder / f"{name}.parquet", row_group_size=100_000)


def threads_s(servers: list[psutil.Process]) -> Counter[int]:
    """Return the CPU time of each server thread, by thread ID."""
    threads = (thread for server in servers for thread in server.threads())
    return Counter({thread.id: thread.user_time + thread.system_time for thread in threads})


def tasks_s(result: RunResult) -> float:
    stages = (step.get(name) for step in result.summary["steps"] for name in ("map", "reduce"))
    return sum(stage["usage"].get("cpu_seconds", 0.0) for stage in stages if stage)


def nodes_among(servers: list[psutil.Process]) -> list[psutil.Process]:
    return [server for server in servers if "serve" in server.cmdline()]


def written_bytes(nodes: list[psutil.Process]) -> Counter[int]:
    return Counter({node.pid: node.io_counters().write_chars for node in nodes})


def measure(
    shuffle: Dataset, servers: list[psutil.Process], idle_s: Counter[int]
) -> tuple[float, float]:
    """Run a job. Return the cores it could use, and the busiest node's bytes over the mean."""
    nodes = nodes_among(servers)
    before_bytes = written_bytes(nodes)
    before_s = threads_s(servers)
    began_at = time.monotonic()
    result = shuffle.write("shuffled", overwrite=True)
    waits = (time.monotonic() - began_at) / IDLE_S
    used_s = threads_s(servers) - before_s
    written = written_bytes(nodes) - before_bytes
    busiest_s = max(seconds - waits * idle_s[thread] for thread, seconds in used_s.items())
    return tasks_s(result) / busiest_s, max(written.values()) * len(nodes) / written.total()


def main(jobs: int = JOBS) -> None:
    servers = psutil.Process().parent().children()  # includes this program, a possible bottleneck
    print(len(nodes_among(servers)))
    # Measure the idle CPU use in order to subtract it, because a job runs longer on few cores.
    Dataset.range(4).collect()
    before_s = threads_s(servers)
    Dataset.from_items([IDLE_S]).map(time.sleep).collect()
    idle_s = threads_s(servers) - before_s
    for shuffle in SHUFFLES:
        cores, shares = zip(*(measure(shuffle(), servers, idle_s) for _ in range(jobs)))
        print(statistics.median(cores), statistics.median(shares))


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
