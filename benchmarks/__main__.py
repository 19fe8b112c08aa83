"""Runs all benchmarks (`make bench`), or selected benchmarks (`python -m benchmarks NAME...`).

A benchmark is a module in one of `PACKAGES`, with a function `main()` that prints its table.
"""

import importlib
import os
import signal
import sys
import time
from importlib.util import find_spec

PACKAGES = (
    "benchmarks.store",
    "benchmarks.files",
    "benchmarks.faults",
    "benchmarks.tables",
    "benchmarks.cluster_jobs",
    "benchmarks.local_jobs",
    "benchmarks",  # last, because `store` and `files` are also the names of its subpackages
)

BENCHMARKS = {
    "store": "throughput and latency of puts and gets, against a bare zerorpc echo and etcd",
    "batches": "batch puts and gets, against LevelDB alone",
    "files": "time and written bytes of an upload and a sort, against three plain copies",
    "objects": "small S3 requests and listings, against Garage",
    "request_cost": "the CPU time of a single get and put",
    "keys": "the store and a job, with and without encrypted connections",
    "many_keys": "latency, CPU time and repair with 1 and 10 million keys; adding a node",
    "failures": "latency while a node is down or catching up, and the time to catch up",
    "serving": "an application's latency during bulk loads, jobs, backups, joins and repair",
    "scale": "messages and convergence time of 10, 100 and 1,000 simulated nodes",
    "tasks": "the throughput and CPU time of 10,000 empty tasks on a warm cluster",
    "many_jobs": "commands, the dashboard and a takeover with 100 and with 100,000 kept jobs",
    "tiny": "a tiny job on a warm cluster, against PySpark, Dask and Ray",
    "peers": "a word count and a sort on a warm cluster, against Dask and PySpark",
    "network": "the bytes that jobs send between eight hosts",
    "sizing": "the calculated throughput and bottleneck of ten machines",
    "unit_costs": "the CPU time per MB of files and pieces, from which `sizing` calculates",
    "deaths": "a word count during which a worker, a node or the leading master is killed",
    "promises": "the time to elect a new leader, and to clean up a killed job",
    "straggler": "a job with one worker ten times slower, with and without backup tasks",
    "words": "word count in four styles, against a handwritten program and other tools",
    "questions": "queries on Parquet and CSV tables, against Dask, Polars and DuckDB",
    "tpch": "the 22 queries of TPC-H with decimals, against DuckDB",
    "databases": "copying a table in SQLite and PostgreSQL, against pandas",
    "sort": "sorting a million records, against a handwritten program and other tools",
    "index": "an inverted index, against a handwritten program and other tools",
    "join": "a join of two tables, against a handwritten program and other tools",
    "everyday": "sixteen everyday pipelines, against handwritten programs, Polars and Ray Data",
    "untuned": "ten pipelines that were written from the manual, against handwritten programs",
    "shapes": "the plan of a sort of 1 TB, large rows, and real sorts of up to 10 GB",
    "cores": "how many cores one node, and eight nodes, can serve in a shuffle",
}


def module_name(benchmark: str) -> str:
    """Return the full name of a benchmark's module."""
    candidates = (f"{package}.{benchmark}" for package in PACKAGES)
    return next(filter(find_spec, candidates))


def main(names: list[str]) -> int:
    unknown = [name for name in names if name not in BENCHMARKS]
    if unknown:
        known = "".join(f"\n  {name:12} {what}" for name, what in BENCHMARKS.items())
        print(f"no benchmark {', '.join(unknown)}; there are:{known}", file=sys.stderr)
        return 2
    # Cache bytecode as an installed package does, or each process would recompile our modules.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    # Buffer output, or programs that print their results would make a system call per line.
    os.environ.pop("PYTHONUNBUFFERED", None)
    signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(1))  # clean up on SIGTERM too
    for name in names or BENCHMARKS:
        print(f"\n== {name}: {BENCHMARKS[name]}\n", flush=True)
        began = time.monotonic()
        importlib.import_module(module_name(name)).main()
        print(f"\n({time.monotonic() - began:.0f} s)", flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
