"""`make bench`: every benchmark in order; `python -m benchmarks NAME...` runs those named.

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
    "store": "puts and gets a second and latency, beside a bare zerorpc echo and etcd",
    "compare_and_set": "a compare-and-set beside a put, and 16 contenders for one key",
    "batches": "batch puts and gets, beside LevelDB alone",
    "files": "time and written bytes of an upload and a sort, beside three plain copies",
    "objects": "small requests and listings of S3, beside Garage",
    "s3": "the S3 gateway: large files beside put and get, its memory, and pages of listings",
    "links": "files over slow links, beside plain TCP; what a distant node is sent to catch up",
    "request_cost": "the CPU time of a single get and put",
    "engines": "the store on LevelDB and on RocksDB, in turns",
    "keys": "the store and a job with encrypted connections and without, in turns",
    "growth": "keys, a large file and many small ones: what ten times as much takes",
    "many_keys": "latency, CPU time and repair with one and ten million keys; a join",
    "failures": "latency while a node is down and catches up; the time until it agrees again",
    "serving": "an application's latency beside loaders, jobs, backups, joins and repair",
    "disks": "failures and latency while one of three disks is slow or hangs",
    "scale": "10, 100 and 1,000 nodes in the simulation: messages, and the time to agree",
    "scheduler": "the scheduler alone: events a second, and memory, up to 100,000 tasks",
    "tasks": "10,000 empty tasks on a warm cluster, and what each process does for them",
    "dashboard": "its pages with 100 nodes and 100,000 tasks, and what they cost the master",
    "many_jobs": "commands, the dashboard and a takeover with 100 and with 100,000 kept jobs",
    "tiny": "a tiny job on a warm cluster, beside PySpark, Dask and Ray",
    "actions": "a trivial local action after the first, beside inline and Dask",
    "processes": "the CPU time of a cold command, and of actions with libraries",
    "jobs": "word count and sort on a cluster of three nodes, beside the local runner",
    "pieces": "the CPU time to delete the pieces of a shuffle, beside that to put them",
    "sizing": "a calculation: MB of input a second on ten machines, and what limits it",
    "deaths": "a word count in whose middle a worker, a node or the leading master is killed",
    "lost_pieces": "a job that loses the output of all its maps",
    "scans": "a job over many keys: scan: beside keys:, and what ten times the keys take",
    "promises": "the time until another master leads, and until a killed job is gone",
    "straggler": "a job with one worker ten times slower than the others, with backups and without",
    "sandbox": "what limits and a sandbox cost a task, and whether a share of processors holds",
    "words": "word count in four styles, beside a program by hand, a Unix pipeline and others",
    "sums": "a sum for each key of a Parquet file of 100 million rows, beside DuckDB",
    "columns": "a query with `select` and without; `map_groups` beside pandas; gaps; wide CSV",
    "aggregate": "sums and counts by a field of 20 million Parquet rows, beside DuckDB",
    "questions": "questions to tables in Parquet and CSV, beside Dask, Polars and DuckDB",
    "tpch": "the 22 queries of TPC-H with decimals, beside DuckDB",
    "databases": "copying a table in SQLite and PostgreSQL, beside pandas",
    "sort": "a million records in order, beside the same",
    "streaming": "executables in one map and one reduce task, beside cat | map | sort | reduce",
    "index": "an inverted index, beside the same",
    "join": "a join of two tables, beside the same",
    "pipelines": "pipelines beside the same jobs as classes, and beside a join by hand",
    "everyday": "eight everyday pipelines, beside programs by hand, Polars and Ray Data",
    "events": "a secondary sort with group_key, beside Dask",
    "examples": "visits from logs and near-duplicates by MinHash, beside Dask",
    "embeddings": "vectors of paragraphs from a model, beside a process pool by hand",
    "large_sort": "a sort of 200 MB and of 2 GB, beside GNU sort",
    "shapes": "the plan of a sort of 1 TB, large rows, and real sorts of up to 10 GB",
    "reuse": "what --reuse costs a first run and saves after a new file; planning 100,000 files",
    "cores": "how many of 64 slots a slow function gets with per_task; what a portion costs",
    "convert": "a folder of files is converted, beside joblib, and again after one new file",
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
    # Otherwise each process compiles our modules again, which installed packages never need.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    # Otherwise programs that print their results make a system call for each line.
    os.environ.pop("PYTHONUNBUFFERED", None)
    signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(1))  # nothing is left running
    for name in names or BENCHMARKS:
        print(f"\n== {name}: {BENCHMARKS[name]}\n", flush=True)
        began = time.monotonic()
        importlib.import_module(module_name(name)).main()
        print(f"\n({time.monotonic() - began:.0f} s)", flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
