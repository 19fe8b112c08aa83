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
    "compare_and_set": "compare-and-set against put, and with 16 clients contending for one key",
    "batches": "batch puts and gets, against LevelDB alone",
    "files": "time and written bytes of an upload and a sort, against three plain copies",
    "objects": "small S3 requests and listings, against Garage",
    "s3": "the S3 gateway's transfer speed, memory use and listing time",
    "links": "file transfers over slow links, against plain TCP; a distant node's catch-up traffic",
    "request_cost": "the CPU time of a single get and put",
    "engines": "the store on LevelDB and on RocksDB",
    "keys": "the store and a job, with and without encrypted connections",
    "growth": "the cost of ten times as many keys, bytes or small files",
    "many_keys": "latency, CPU time and repair with 1 and 10 million keys; adding a node",
    "failures": "latency while a node is down or catching up, and the time to catch up",
    "serving": "an application's latency during bulk loads, jobs, backups, joins and repair",
    "disks": "failures and latency while one of three disks is slow or hangs",
    "scale": "messages and convergence time of 10, 100 and 1,000 simulated nodes",
    "scheduler": "the scheduler's event rate and memory with up to 100,000 tasks",
    "tasks": "the throughput and CPU time of 10,000 empty tasks on a warm cluster",
    "dashboard": "page load times and the master's CPU use with 100 nodes and 100,000 tasks",
    "many_jobs": "commands, the dashboard and a takeover with 100 and with 100,000 kept jobs",
    "tiny": "a tiny job on a warm cluster, against PySpark, Dask and Ray",
    "actions": "a repeated trivial action on the local runner, against inline and Dask",
    "processes": "the CPU time of a cold command, and of actions with libraries",
    "jobs": "word count and sort on a cluster of three nodes, against the local runner",
    "pieces": "the CPU time to delete the pieces of a shuffle, against the time to store them",
    "sizing": "the calculated throughput and bottleneck of ten machines",
    "deaths": "a word count during which a worker, a node or the leading master is killed",
    "lost_pieces": "a job that loses the output of all its maps",
    "scans": "a job that reads many keys with scan: and with keys:, and how scans scale",
    "promises": "the time to elect a new leader, and to clean up a killed job",
    "straggler": "a job with one worker ten times slower, with and without backup tasks",
    "sandbox": "the overhead of worker limits and sandboxes, and the accuracy of CPU limits",
    "words": "word count in four styles, against a handwritten program and other tools",
    "sums": "a sum for each key of a Parquet file of 100 million rows, against DuckDB",
    "columns": "column pruning, `map_groups` against pandas, missing values and wide CSV files",
    "aggregate": "sums and counts by a field of 20 million Parquet rows, against DuckDB",
    "questions": "queries on Parquet and CSV tables, against Dask, Polars and DuckDB",
    "tpch": "the 22 queries of TPC-H with decimals, against DuckDB",
    "databases": "copying a table in SQLite and PostgreSQL, against pandas",
    "sort": "sorting a million records, against a handwritten program and other tools",
    "streaming": "executables in one map and one reduce task, against cat | map | sort | reduce",
    "index": "an inverted index, against a handwritten program and other tools",
    "join": "a join of two tables, against a handwritten program and other tools",
    "pipelines": "pipelines against equivalent class-based jobs and a handwritten join",
    "everyday": "eight everyday pipelines, against handwritten programs, Polars and Ray Data",
    "events": "a secondary sort with group_key, against Dask",
    "examples": "visits from logs and near-duplicates by MinHash, against Dask",
    "embeddings": "paragraph embeddings from a model, against a handwritten process pool",
    "large_sort": "a sort of 200 MB and of 2 GB, against GNU sort",
    "shapes": "the plan of a sort of 1 TB, large rows, and real sorts of up to 10 GB",
    "reuse": "the overhead and savings of --reuse, and the time to plan 100,000 files",
    "cores": "how many of 64 slots a slow function uses with per_task; the cost of a portion",
    "convert": "converting a folder of files, against joblib; a rerun after adding one file",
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
